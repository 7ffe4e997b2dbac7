# Sends a signal to the Patroni whose configuration is in the given folder. After SIGKILL, Patroni can't stop PostgreSQL, and the image's init restarts it.
import os, signal, sys

found = []
for pid in filter(str.isdigit, os.listdir("/proc")):
    try:
        with open("/proc/%s/cmdline" % pid, "rb") as f:
            words = f.read().split(b"\0")
    except OSError:
        continue
    if sys.argv[1].encode() in words and any(os.path.basename(w) == b"patroni" for w in words[:2]):
        found.append(int(pid))
if 1 in found and sys.argv[2] == "SIGKILL":
    sys.exit("Patroni is process 1, so restarting it would stop the instance: the image needs an init that restarts Patroni")
for pid in found:
    try:
        os.kill(pid, signal.Signals[sys.argv[2]])
    except OSError:
        pass
