"""Database servers that can be restored from a backup, or replaced by a standby.

Both keep the server's address, as a virtual IP address does.
"""

import os
import platform
import shutil
import signal
import threading
from contextlib import closing

from processes import Daemon, Session, eventually, require, run

PASSWORD = "very-secret"

template_lock = threading.Lock()


class Server(Daemon):
    """A server whose files start as a copy of `template`, which the first such server creates."""

    # The options that change names or the log. Each group has a random subset in `settings`.
    SETTINGS = ()

    def __init__(self, installation, directory, template):
        super().__init__(directory / "server.log")
        self.installation = installation
        self.directory = directory
        self.template = template
        self.data = directory / "data"
        self.port = self.free_port()
        self.sessions = {}
        self.settings = []
        directory.mkdir()

    def create(self):
        with template_lock:
            if self.template.exists():
                run(["cp", "-a", self.template, self.data])
            else:
                self.initialize()
                run(["cp", "-a", self.data, self.template])
        self.start()

    def sql(self, database, statements):
        if database not in self.sessions:
            self.sessions[database] = self.session(database)
        return self.sessions[database].sql(statements)

    def admin(self, statements):
        with closing(self.session(self.SYSTEM_DATABASE)) as session:
            return session.sql(statements)

    def stop(self, number=None):
        for session in self.sessions.values():
            session.close()
        self.signal(number or self.SHUTDOWN)

    def kill(self):
        self.stop(self.KILL)

    def back_up(self):
        self.stop()
        run(["cp", "-a", self.data, self.directory / "backup"])
        self.start()

    def restore(self):
        self.replace_data(self.directory / "backup")
        self.start()

    def replace_data(self, replacement):
        self.kill()
        shutil.rmtree(self.data)
        replacement.rename(self.data)


class Postgres(Server):
    SYSTEM_DATABASE = "postgres"
    SHUTDOWN = signal.SIGINT
    KILL = signal.SIGQUIT
    SETTINGS = (
        "--logical_decoding_work_mem=64kB",
        "--standard_conforming_strings=off",
        "--quote_all_identifiers=on",
        "--wal_compression=on",
        "--DateStyle=German",
    )

    def __init__(self, installation, directory, template):
        super().__init__(installation, directory, template)
        # PostgreSQL refuses to run as root.
        self.options = {"cwd": directory}
        if os.getuid() == 0:
            shutil.chown(directory, "postgres")
            self.options |= {"user": "postgres", "group": "postgres", "extra_groups": []}

    def initialize(self):
        flags = ["-U", "keld", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync"]
        run([self.installation / "initdb", "-D", self.data, *flags], **self.options)

    def start(self):
        settings = [
            f"port={self.port}",
            "listen_addresses=127.0.0.1",
            "unix_socket_directories=",
            "wal_level=logical",
            "max_connections=200",
            "max_replication_slots=60",
            "max_wal_senders=60",
            "shared_buffers=32MB",
            "autovacuum=off",
            "fsync=off",
        ]
        command = [self.installation / "postgres", "-D", self.data, *self.settings]
        command += [f"--{setting}" for setting in settings]
        self.spawn(command, lambda: self.admin("SELECT 1"), **self.options)

    def address(self):
        return ["-h", "127.0.0.1", "-p", str(self.port), "-U", "keld"]

    def session(self, database):
        flags = ["-d", database, "-XqAt", "-v", "ON_ERROR_STOP=1"]
        return Session([self.installation / "psql", *self.address(), *flags])

    def prepare_standby(self):
        """Creates a standby that has the transactions so far, and no replication slot."""
        flags = ["-D", self.directory / "standby", "-c", "fast", "--no-sync", "--no-manifest"]
        run([self.installation / "pg_basebackup", *self.address(), *flags], **self.options)
        run(["touch", "standby/standby.signal"], **self.options)

    def promote_standby(self):
        self.replace_data(self.directory / "standby")
        self.start()
        self.admin("SELECT pg_promote()")


class MySql(Server):
    SYSTEM_DATABASE = "mysql"
    SHUTDOWN = signal.SIGTERM
    KILL = signal.SIGKILL
    SERVER = "bin/mysqld"
    CLIENT = "bin/mysql"
    POSITION = "SELECT @@global.gtid_executed"
    SETTINGS = (
        "--lower-case-table-names=1",
        "--binlog-checksum=NONE",
        "--sql-mode=ANSI_QUOTES",
        "--character-set-server=latin1",
        "--transaction-isolation=READ-COMMITTED",
        "--max-binlog-size=4096",
        "--binlog-transaction-compression=ON",
        "--binlog-rows-query-log-events=ON",
        "--innodb-native-foreign-keys=ON",
    )

    def __init__(self, installation, directory, template):
        super().__init__(installation, directory, template)
        self.options = {}
        self.id = 1
        self.backup_id = None

    def daemon(self):
        return [
            self.installation / self.SERVER,
            "--no-defaults",
            "--user=root",
            f"--datadir={self.data}",
            f"--tmpdir={self.directory}",
            "--innodb-flush-log-at-trx-commit=2",
            "--innodb-doublewrite=0",
            "--innodb-buffer-pool-size=32M",
            "--innodb-log-buffer-size=2M",
            "--performance-schema=OFF",
            *self.storage_flags(),
            *self.settings,
        ]

    def storage_flags(self):
        return ["--innodb-redo-log-capacity=8M", "--innodb-log-writer-threads=OFF"]

    def replication_flags(self):
        return ["--gtid-mode=ON", "--enforce-gtid-consistency", "--mysqlx=OFF"]

    def initialize(self):
        run([*self.daemon(), "--initialize-insecure"])
        # Each server creates its own UUID.
        (self.data / "auto.cnf").unlink()

    def create(self):
        super().create()
        privileges = "SELECT, LOCK TABLES, REPLICATION SLAVE, REPLICATION CLIENT"
        user = f"CREATE USER keld IDENTIFIED BY '{PASSWORD}'"
        self.admin(f"{user}; GRANT {privileges} ON *.* TO keld")

    def start(self):
        flags = [
            "--bind-address=127.0.0.1",
            f"--port={self.port}",
            f"--socket={self.directory / 'socket'}",
            "--skip-name-resolve",
            f"--server-id={self.id}",
            "--log-bin=binlog",
            "--sync-binlog=0",
            "--binlog-row-metadata=FULL",
        ]
        command = [*self.daemon(), *flags, *self.replication_flags()]
        self.spawn(command, lambda: self.admin("SELECT 1"), **self.options)

    def session(self, database):
        command = [self.installation / self.CLIENT, "--no-defaults", "--user=root"]
        flags = ["--batch", "--unbuffered", "--skip-column-names"]
        socket = f"--socket={self.directory / 'socket'}"
        return Session([*command, socket, *flags, database], **self.options)

    def back_up(self):
        super().back_up()
        self.backup_id = self.id

    def restore(self):
        self.id = self.backup_id
        super().restore()

    def follow(self, port):
        return (
            f"CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {port}, "
            f"SOURCE_USER = 'keld', SOURCE_PASSWORD = '{PASSWORD}', SOURCE_SSL = 1, "
            "SOURCE_AUTO_POSITION = 1"
        )

    def prepare_standby(self):
        """Creates a replica that has the transactions so far, in binlog files of its own."""
        replica = type(self)(self.installation, self.directory / "replica", self.template)
        replica.id = 2
        replica.settings = self.settings
        expected = self.admin(self.POSITION)
        try:
            Server.create(replica)
            replica.admin(f"{self.follow(self.port)}; START REPLICA")
            eventually(
                "the replica has caught up",
                lambda: require(replica.admin(self.POSITION) == expected, replica.log),
            )
            replica.admin("STOP REPLICA; RESET REPLICA ALL")
        finally:
            replica.stop()

    def promote_standby(self):
        self.replace_data(self.directory / "replica/data")
        self.id = 2
        self.start()


class MariaDb(MySql):
    SERVER = "usr/sbin/mariadbd"
    CLIENT = "usr/bin/mariadb"
    POSITION = "SELECT @@global.gtid_binlog_pos"
    SETTINGS = (
        *MySql.SETTINGS[:6],
        "--log-bin-compress=ON",
        "--binlog-alter-two-phase=ON",
        "--gtid-domain-id=7",
    )

    def __init__(self, installation, directory, template):
        super().__init__(installation, directory, template)
        triple = f"{platform.machine()}-linux-gnu"
        libraries = f"{installation}/usr/lib/{triple}:{installation}/lib/{triple}"
        self.options = {"env": os.environ | {"LD_LIBRARY_PATH": libraries}}

    def storage_flags(self):
        return ["--innodb-log-file-size=8M", f"--basedir={self.installation / 'usr'}"]

    def replication_flags(self):
        return ["--binlog-format=ROW", "--log-slave-updates", "--gtid-strict-mode"]

    def initialize(self):
        script = "CREATE DATABASE mysql;\nUSE mysql;\nSET @auth_root_socket=NULL;\n"
        for name in ["mysql_system_tables.sql", "mysql_system_tables_data.sql"]:
            script += (self.installation / "usr/share/mysql" / name).read_text()
        self.data.mkdir()
        run([*self.daemon(), "--bootstrap"], script, **self.options)

    def follow(self, port):
        return (
            f"CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {port}, "
            f"MASTER_USER = 'keld', MASTER_PASSWORD = '{PASSWORD}', MASTER_USE_GTID = slave_pos"
        )
