package stack

import (
	"slices"
	"strings"
	"testing"
)

func TestWhoHasDataInCommonWithAService(t *testing.T) {
	others := []neighbour{
		{stack: "f", service: "pg", networks: map[string][]string{"data": {"pg"}}, isDatabase: true},
		{stack: "o", service: "s3", networks: map[string][]string{"edge": {"s3", "web"}}},
	}
	for keys, want := range map[string]string{
		"volumes: [/data]":                           "",
		"networks: [edge]":                           "",
		"networks: [edge], command: [http://web]":    "",
		"networks: [edge], volumes: [/data]":         "clients on its shared networks",
		"networks: [edge], environment: {HOST: s3}":  `the data of s3 in stack "o"`,
		"networks: [edge], command: [http://o-s3/a]": `the data of s3 in stack "o"`,
		"networks: [data]":                           "",
		"networks: [data], environment: {HOST: pg}":  `the data of pg in stack "f"`,
	} {
		file := "services: {web: {image: example/web, " + keys + "}}\nnetworks: {edge: {external: true}, data: {external: true}}"
		change := draftOf(t, file).Plan(nil, PrivateState{})
		found := change.neighboursOf(change.Services[0], others)
		if got := strings.Join(slices.Concat(found.Clients, found.Stores), ", "); got != want {
			t.Errorf("%s: got %q, want %q", keys, got, want)
		}
	}
}
