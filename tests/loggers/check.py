"""Runs real loggers and servers, and checks the events that `keld pipe test` makes of their logs.

Arguments: keld, the root of the extracted Debian packages, the program of main.go, the directory
of PostgreSQL's programs, rsyslogd, and a free port.
"""

import contextlib
import http.client
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from datetime import datetime
from pathlib import Path

KELD, ROOT, GO, POSTGRES, RSYSLOGD, PORT = sys.argv[1:]
MESSAGE = "debug dump failed"
LEVELS = ["debug", "info", "warn", "error"]
TIMEOUT_S = 120


def search_path(*patterns):
    return ":".join(str(path) for pattern in patterns for path in Path(ROOT).glob(pattern))


os.environ.update(
    TZ="Asia/Kathmandu",
    LD_LIBRARY_PATH=search_path("usr/lib/*-linux-gnu", "lib/*-linux-gnu"),
    PYTHONPATH=search_path("usr/lib/python3/dist-packages"),
    RUBYLIB=search_path(
        "usr/lib/ruby/*",
        "usr/lib/*-linux-gnu/ruby/*",
        "usr/share/rubygems-integration/all/gems/*/lib",
        "usr/share/rubygems-integration/all/gems/*/lib/concurrent-ruby",
    ),
)


def run(*command, **options):
    result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False, **options)
    assert result.returncode == 0, result
    return result


def wait_until(condition):
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.05)


def await_lines(name, count):
    path = Path(name)
    wait_until(lambda: path.exists() and path.read_text().count("\n") >= count)
    return path.read_text()


def is_listening():
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", int(PORT))) == 0


class Layouts(unittest.TestCase):
    def setUp(self):
        self.directory = self.enterContext(tempfile.TemporaryDirectory())
        self.enterContext(contextlib.chdir(self.directory))
        Path().chmod(0o755)
        Path("p.properties").write_text("source=file\nsource.paths=/log\nsource.layout=auto\nsource.zone=+05:45")
        self.started = int(time.time())

    def start(self, *command):
        server = self.enterContext(subprocess.Popen(command))
        self.addCleanup(server.kill)

    def check(self, log, levels, message=MESSAGE):
        """Checks and returns the events that have `message`."""
        # An event with the time of reading is later than this.
        ended = time.time()
        traces = json.loads(run(KELD, "pipe", "test", "p.properties", "--json", input=log).stdout)
        events = [trace["steps"][-1]["value"] for trace in traces]
        events = [event for event in events if message in event.get("msg", "")]

        self.assertEqual([event["level"] for event in events], levels, log)
        for event in events:
            written = datetime.fromisoformat(event["ts"]).timestamp()
            self.assertTrue(self.started - 1 <= written <= ended, f"{event}\n{log}")
        return events

    def check_logger(self, *command, levels=LEVELS, logger=""):
        for event in self.check(run(*command).stderr, levels):
            self.assertTrue(event["msg"].startswith(MESSAGE), event)
            self.assertIn(logger, event.get("logger", ""), event)

    def check_web_server(self):
        wait_until(is_listening)
        requests = [("/p.properties?error=1", 200), ("/debug", 403), ("/trace", 503)]
        for url, _ in requests:
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", int(PORT), TIMEOUT_S)) as client:
                client.request("GET", url, headers={"User-Agent": 'a "quoted" agent'})
                client.getresponse().read()

        events = self.check(await_lines("access.log", 3), LEVELS[1:], "GET /")
        self.assertEqual([(it["attrs"]["url"], it["attrs"]["status"]) for it in events], requests)
        self.check(Path("error.log").read_text(), ["error"], "/debug")

    def test_go(self):
        for name in ["slog", "slog-text", "slog-json", "zap-console", "zap-json"]:
            with self.subTest(name):
                self.check_logger(GO, name)
        self.check_logger(GO, "klog", levels=LEVELS[1:], logger="main.go")

    def test_loguru(self):
        script = f"""from loguru import logger
for level in ["DEBUG", "INFO", "WARNING", "ERROR"]: logger.log(level, "{MESSAGE}")"""
        self.check_logger(sys.executable, "-B", "-c", script, logger="__main__")

    def test_monolog(self):
        php = next(Path(ROOT).glob("usr/bin/php[0-9]*"), "php")
        for formatter in ["Line", "Json"]:
            script = rf"""
                set_include_path("{ROOT}/usr/share/php:/usr/share/php");
                require "Monolog/autoload.php";
                $handler = new Monolog\Handler\StreamHandler("php://stderr");
                $handler->setFormatter(new Monolog\Formatter\{formatter}Formatter());
                $logger = new Monolog\Logger("shop", [$handler]);
                foreach (["debug", "info", "warning", "error"] as $level)
                    $logger->log($level, "{MESSAGE}");"""
            with self.subTest(formatter):
                self.check_logger(php, "-n", "-r", script, logger="shop")

    def test_ruby_and_rails(self):
        ruby = next(Path(ROOT).glob("usr/bin/ruby[0-9]*"), "ruby")
        # The second logger is that of Rails' config/environments/production.rb.
        script = f"""
            require "logger"
            require "active_support"
            require "active_support/tagged_logging"
            rails = ActiveSupport::Logger.new(STDERR)
            rails.formatter = Logger::Formatter.new
            [Logger.new(STDERR), ActiveSupport::TaggedLogging.new(rails).tagged("4bf9")].each do |it|
                4.times {{ |level| it.add(level, "{MESSAGE}") }}
            end"""
        self.check_logger(ruby, "-W0", "-e", script, levels=LEVELS * 2)

    def test_postgresql(self):
        # PostgreSQL refuses to run as root.
        user = "postgres" if os.getuid() == 0 else None
        if user:
            shutil.chown(".", user)
        run(f"{POSTGRES}/initdb", "--no-sync", "--locale=C", "data", user=user)

        levels = ["DEBUG", "LOG", "WARNING", "EXCEPTION"]
        sql = "".join(f"DO $$BEGIN RAISE {level} '{MESSAGE}'; END$$\n" for level in levels)
        flags = ["--single", "-F", "-Ddata", "--log_min_messages=debug1", "postgres"]
        log = run(f"{POSTGRES}/postgres", *flags, input=sql, user=user).stderr
        # A STATEMENT line follows LOG and ERROR.
        self.check(log, ["debug", "info", "info", "warn", "error", "info"])

    def test_rsyslog(self):
        formats = ["RSYSLOG_FileFormat", "RSYSLOG_TraditionalFileFormat"]
        Path("conf").write_text(
            'module(load="imuxsock" SysSock.Use="off")\n'
            f'input(type="imuxsock" Socket="{self.directory}/socket")\n'
            + "".join(f"local0.* {self.directory}/{name};{name}\n" for name in formats)
        )
        self.start(RSYSLOGD, "-n", "-iNONE", "-f", f"{self.directory}/conf")
        wait_until(Path("socket").exists)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as client:
            for text in ["saved a debug dump", MESSAGE, "error: no debug dump"]:
                client.sendto(f"<134>shop[7]: {text}".encode(), "socket")

        for name in formats:
            events = self.check(await_lines(name, 3), LEVELS[1:], "debug dump")
            self.assertEqual({event["service"] for event in events}, {"shop"})

    def test_nginx(self):
        modules = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        Path("conf").write_text(f"""
            daemon off; master_process off; pid pid; error_log error.log; events {{}}
            http {{
                {"".join(f"{module}_temp_path temp;" for module in modules)}
                access_log access.log;
                server {{
                    listen 127.0.0.1:{PORT};
                    root .;
                    location /debug {{ deny all; }}
                    location /trace {{ return 503; }}
                }}
            }}""")
        self.start(f"{ROOT}/usr/sbin/nginx", "-p", self.directory, "-c", "conf", "-e", "error.log")
        self.check_web_server()

    def test_apache(self):
        modules = "\n".join(
            f"LoadModule {name}_module {ROOT}/usr/lib/apache2/modules/mod_{name}.so"
            for name in ["mpm_prefork", "authz_core", "alias"]
        )
        Path("conf").write_text(rf"""{modules}
            ServerName localhost
            Listen 127.0.0.1:{PORT}
            User nobody
            Group nogroup
            DefaultRuntimeDir .
            PidFile pid
            DocumentRoot .
            ErrorLog error.log
            CustomLog access.log "%h %l %u %t \"%r\" %>s %b \"%{{Referer}}i\" \"%{{User-Agent}}i\""
            Redirect 503 /trace
            <Location /debug>
                Require all denied
            </Location>""")
        self.start(f"{ROOT}/usr/sbin/apache2", "-X", "-d", self.directory, "-f", "conf")
        self.check_web_server()


unittest.main(argv=sys.argv[:1])
