"""`command_usage.py FILE COMMAND…` runs a command, and writes its wall time, CPU time and peak RSS to the file.

Linux starts a child's peak RSS at that of its parent, so a small process must start the command.
"""

import os
import sys
import time

if __name__ == "__main__":
    began = time.perf_counter()
    _, status, usage = os.wait4(os.posix_spawnp(sys.argv[2], sys.argv[2:], os.environ), 0)
    wall_s = time.perf_counter() - began
    with open(sys.argv[1], "w") as file:
        print(wall_s, usage.ru_utime + usage.ru_stime, usage.ru_maxrss * 1024 / 1e6, file=file)
    sys.exit(os.waitstatus_to_exitcode(status))
