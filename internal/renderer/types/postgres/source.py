# Exits with 0 in the primary. Its argument is the port of Patroni's REST API.
import json, sys, urllib.request

try:
    answer = urllib.request.build_opener(urllib.request.ProxyHandler({})).open("http://127.0.0.1:%s/primary" % sys.argv[1], timeout=5)
except Exception as error:
    sys.exit("it is not the primary: %s" % error)
# A new leader answers before its promotion is complete. Patroni reports this location only after the recovery.
if "location" not in json.load(answer).get("xlog", {}):
    sys.exit("it is still in recovery")
