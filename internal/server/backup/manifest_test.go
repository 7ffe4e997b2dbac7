package backup

import (
	"encoding/json"
	"fmt"
	"testing"
)

// firstManifest is as the first release with backups has written it. Never change it.
const firstManifest = `{"format": 1, "owner": "wiki", "time": "2026-12-28T03:30:00Z",
"apps": [
  {"name": "wiki", "type": "generic-stateful", "image": "wiki:2", "digest": "sha256:ab", "version": "2", "retried": true},
  {"name": "wiki-db", "type": "postgres", "version": "17.6", "upstream": "db"}, {"name": "cache", "type": "generic-stateful", "upstream": "cache"}],
"volumes": [
  {"name": "wiki-0-data", "config": {"user.homelab-ops.app": "wiki"}, "folder": "wiki-0-data", "bytes": 1, "unused": true},
  {"name": "wiki-db-0-data-g0", "config": {"user.homelab-ops.app": "wiki-db"}, "folder": "wiki-db-0-data-g0", "bytes": 2},
  {"name": "cache-0-data", "config": {"user.homelab-ops.app": "cache"}, "folder": "cache-0-data", "bytes": 3}]}`

func TestFirstManifestOpensUnderAnotherName(t *testing.T) {
	var m Manifest
	if err := json.Unmarshal([]byte(firstManifest), &m); err != nil {
		t.Fatal(err)
	}
	const want = "{1 copy 2026-12-28 03:30:00 +0000 UTC [{copy generic-stateful wiki:2 sha256:ab 2  true } {pg postgres   17.6 db false }] " +
		"[{{copy-0-data map[user.homelab-ops.app:copy]} wiki-0-data 1 true false} " +
		"{{pg-0-data-g0 map[user.homelab-ops.app:pg]} wiki-db-0-data-g0 2 false false}] [] [] false []}"
	if got := fmt.Sprint(m.For("copy", map[string]string{"db": "pg"})); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
