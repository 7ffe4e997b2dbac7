package stack

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

func TestWhichCopiedFileIsDeletedFromAVolume(t *testing.T) {
	type digests = map[string]string
	for _, c := range []struct {
		what           string
		copied, local  digests
		written        bool
		deleted, after string
	}{
		{"one that the folder still has", digests{"/a": "1"}, digests{"/a": "2"}, false, "", "map[/a:2]"},
		{"the same, in a volume that a service writes to", digests{"/a": "1"}, digests{"/a": "2"}, true, "", "map[/a:2]"},
		{"one that it no longer has", digests{"/a": "1", "/b": "1"}, digests{"/a": "1"}, false, "/b", "map[/a:1]"},
		{"one that a service may need", digests{"/a": "1", "/b": "1"}, digests{"/a": "1"}, true, "", "map[/a:1 /b:gone:1]"},
		{"one that an earlier apply has kept", digests{"/a": "1", "/b": "gone:1"}, digests{"/a": "1"}, false, "", "map[/a:1 /b:gone:1]"},
		{"all, if the folder is missing in this clone", digests{"/a": "1"}, nil, false, "", "map[/a:1]"},
		{"none of a volume without files", nil, nil, true, "", "map[]"},
	} {
		var s ServiceChange
		s.Want.App.Volumes = []renderer.Volume{
			{Common: &renderer.CommonVolume{Owner: "shop", Key: "config"}, ReadOnly: !c.written},
			{Common: &renderer.CommonVolume{Owner: "shop", Key: "other"}},
			{Existing: "photos"},
		}
		change := Change{Services: []ServiceChange{s}}

		recorded, removed, warnings := change.copiedAfter("shop-config", c.copied, c.local)

		deleted := strings.Join(removed, " ")
		if after := fmt.Sprint(recorded); deleted != c.deleted || after != c.after {
			t.Errorf("%s: it deletes %q, and records %s", c.what, deleted, after)
		}
		if warns := len(warnings) > 0; warns != (c.deleted != "" || (c.written && len(c.copied) > len(c.local))) {
			t.Errorf("%s: it warns %v", c.what, warnings)
		}
		if tagged := len(recorded) > 0; tagged != (c.copied != nil) {
			t.Errorf("%s: it tags %v", c.what, recorded)
		}
	}
}
