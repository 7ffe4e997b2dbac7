package rollout

import "testing"

func TestWhoHoldsBackClientsAndWhoPasses(t *testing.T) {
	for name, c := range map[string]struct {
		facts             holdFacts
		blocks, isInsider bool
	}{
		"a service of an update with data":   {holdFacts{RestoresData: true}, true, true},
		"one that reaches no data":           {holdFacts{RestoresData: true, StaysOpen: true, HasPorts: true}, false, false},
		"a tunnel":                           {holdFacts{RestoresData: true, MayBeTunnel: true}, false, false},
		"a tunnel with data of its own":      {holdFacts{RestoresData: true, MayBeTunnel: true, HasVolumes: true}, true, false},
		"a service with early clients":       {holdFacts{RestoresData: true, IsEarly: true, HasVolumes: true}, false, true},
		"a tunnel with early clients":        {holdFacts{RestoresData: true, IsEarly: true, MayBeTunnel: true}, false, true},
		"ports in an update without data":    {holdFacts{HasPorts: true}, true, false},
		"no ports in an update without data": {holdFacts{HasVolumes: true}, false, false},
		"early ports without data":           {holdFacts{HasPorts: true, IsEarly: true}, false, false},
	} {
		got := decideHold(c.facts)
		if got.Blocks != c.blocks || got.IsInsider != c.isInsider {
			t.Errorf("%s: blocks: %t, is an insider: %t", name, got.Blocks, got.IsInsider)
		}
		if c.facts.RestoresData && c.facts.isOutsider() == c.isInsider {
			t.Errorf("%s: is an outsider: %t", name, c.facts.isOutsider())
		}
	}
}
