package stack

import (
	"slices"
	"strings"
	"testing"
)

func TestWhichUpdateLeavesDHCP(t *testing.T) {
	const rolling = "{MODE: a}, deploy: {replicas: 2, update_config: {order: start-first}}, healthcheck: {test: [CMD, healthy]}"
	all := []string{"clock", "db", "web"}
	for _, c := range []struct {
		what, web, from, to, restorePoint string
		isOldIncus                        bool
		static                            []string
	}{
		{what: "no change"},
		{what: "a replacement without a restore point", from: "ZONE: a", to: "ZONE: b"},
		{what: "a new image", from: "clock:1", to: "clock:2", static: all},
		{what: "a variable of a service with data", from: "[db:/data]", to: "[db:/data], environment: {A: b}", static: all},
		{what: "a new image on an older Incus", from: "clock:1", to: "clock:2", isOldIncus: true},
		{what: "a return to a restore point", from: "clock:1", to: "clock:2", restorePoint: "shop-g0"},
		{what: "a rolling update", web: rolling, from: "web:1", to: "web:2"},
	} {
		file := shop
		if c.web != "" {
			file = strings.Replace(shop, "{MODE: a}", c.web, 1)
		}
		const usesDHCP = true
		earlier := draftOf(t, file)
		known := foundAfter(earlier.planWith(usesDHCP, nil, PrivateState{}))
		known.NeedsDHCP = c.isOldIncus

		next := draftAfter(t, known, strings.Replace(file, c.from, c.to, 1), func(a *Arguments) { a.RestorePoint = c.restorePoint })
		var static []string
		for name, text := range next.Plan(&Prior{Applied: true, Digest: earlier.Project.Digest}, known).Descriptions() {
			if strings.Contains(text, "DHCP to a static address") {
				static = append(static, name)
			}
		}
		if slices.Sort(static); !slices.Equal(static, c.static) {
			t.Errorf("%s: %v change over, want %v", c.what, static, c.static)
		}
	}
}
