package app

import (
	"strings"
	"testing"
)

func TestTagsRoundTrip(t *testing.T) {
	want := Tags{
		App: "web", Type: "nginx", Replica: "0", Generation: 3, Image: "abc", Version: "1.2.3", Spec: "s", InPlace: "h",
		Phase: Active, Term: 7,
	}
	got, ours, err := ParseTags(want.Config())
	if err != nil || !ours || got != want {
		t.Errorf("got %+v, %v, %v", got, ours, err)
	}
	for key := range want.Config() {
		if !IsReservedKey(key) {
			t.Errorf("IsReservedKey does not accept %s", key)
		}
	}
}

func TestParseTags(t *testing.T) {
	if _, ours, err := ParseTags(map[string]string{"user.backup": "nightly"}); ours || err != nil {
		t.Errorf("an instance without tags was accepted (%v)", err)
	}
	valid := Tags{App: "web", Replica: "0", Phase: Candidate}.Config()
	for key, value := range map[string]string{KeyGeneration: "-1", KeyReplica: "", KeyPhase: "almost", KeyTerm: "x"} {
		broken := map[string]string{}
		for k, v := range valid {
			broken[k] = v
		}
		broken[key] = value
		if invalid := InvalidTags(broken); len(invalid) != 1 || !strings.Contains(invalid[0].Explain("default", "web"), key) {
			t.Errorf("%s = %q: got %v", key, value, invalid)
		}
	}
}

func FuzzParseTags(f *testing.F) {
	f.Add("web", "0", "3", "active", "1")
	f.Fuzz(func(t *testing.T, name, replica, generation, phase, term string) {
		tags, ours, err := ParseTags(map[string]string{KeyApp: name, KeyReplica: replica, KeyGeneration: generation, KeyPhase: phase, KeyTerm: term})
		if err == nil && ours && (tags.Generation < 0 || tags.Replica == "") {
			t.Errorf("invalid tags were accepted: %+v", tags)
		}
	})
}
