package version

import (
	"testing"
)

func TestSameMajor(t *testing.T) {
	for _, one := range []struct {
		appType, a, b string
		want          bool
	}{
		{"postgres", "17", "17.6", true}, {"postgres", "0.8.1-pg17", "17.6", true}, {"postgres", "18", "18rc1", true}, {"postgres", "16.4", "17.6", false},
		{"postgres", "latest", "17.6", true}, {"galera", "11", "11.8.3", true}, {"galera", "10.6", "10.11.14", false}, {"nginx", "1.27", "1.28.0", true},
		{"galera", "8.0.36", "8.4.3", false}, {"galera", "8.4.3", "8.0", false}, {"galera", "11.0", "11.0.6", true}, {"galera", "11.0.6", "11", true},
	} {
		if got := SameMajor(named[one.appType], one.a, one.b); got != one.want {
			t.Errorf("%+v: got %t", one, got)
		}
	}
}
