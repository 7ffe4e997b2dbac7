# Sends one HTTP request from inside an instance. It reads the request from standard input, because other users can see command-line arguments.
import base64, json, sys, urllib.error, urllib.request

ask = json.load(sys.stdin)
request = urllib.request.Request(ask["url"], method=ask["method"], data=ask["body"].encode() or None)
if ask["user"]:
    login = base64.b64encode((ask["user"] + ":" + ask["secret"]).encode()).decode()
    request.add_header("Authorization", "Basic " + login)
try:
    # Use no proxy: the target is this instance or in its network.
    answer = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=ask["timeout"])
except urllib.error.HTTPError as error:
    answer = error
except Exception as error:
    sys.exit(str(error))
json.dump({"status": answer.getcode(), "body": answer.read().decode("utf-8", "replace")}, sys.stdout)
