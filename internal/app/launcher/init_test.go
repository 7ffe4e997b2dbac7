package launcher

import (
	"strings"
	"testing"
)

func TestInitIsFoundBehindScripts(t *testing.T) {
	files := map[string]string{
		"/init":         "#!/bin/sh\nexec s6-overlay-suexec preinit stage0",
		"/sbin/init":    "\x7fELF",
		"/sbin/start":   "#!/bin/sh\nset -e\n[ -d /config ] && exec \"/init\" \"$@\"\n",
		"/usr/bin/init": "#!/bin/sh\nmigrate\n",
		"/outer.sh":     "#!/bin/sh\nexec start\n",
		"/plain.sh":     "#!/bin/sh\n# exec /init\nls /init\nexec \"$@\"\n",
		"/loop.sh":      "#!/bin/sh\nexec /loop.sh\n",
	}
	find := func(word string, first bool) (string, string) {
		if first && !strings.Contains(word, "/") {
			word = "/sbin/" + word
		}
		if files[word] == "" {
			return "", ""
		}
		return word, files[word]
	}
	for command, want := range map[string]bool{
		"/init": true, "/init|job": true, "init": true, "start": true, "sh|/outer.sh": true, "sh|-c|setup && exec /init": true, "/plain.sh|/init": true,
		"/plain.sh|job": false, "/loop.sh": false, "npm|run|init": false, "/s6-init": false, "/usr/bin/init": false,
	} {
		if got := NeedsProcess1(strings.Split(command, "|"), find); got != want {
			t.Errorf("%s: got %t", command, got)
		}
	}

	files["/sbin/redis.sh"] = "#!/bin/sh\nexec $SETPRIV --reuid redis --bounding-set=$CAPS \"$0\" \"$@\"\n"
	files["/sbin/setpriv"] = "\x7fELF --bounding-set"
	for command, want := range map[string]bool{
		"redis.sh|redis-server": true, "sh|/sbin/redis.sh": true, "sh|-c|setpriv --bounding-set=-all job": true, "capsh|--drop=all|--|job": true,
		"setpriv|--reuid=1|job": false, "/plain.sh|job": false,
	} {
		if got := DropsCapabilities(strings.Split(command, "|"), find); got != want {
			t.Errorf("%s drops capabilities: %t", command, got)
		}
	}
}
