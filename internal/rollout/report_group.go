package rollout

import (
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// nowTexts joins what the outcomes of a group say about its Apps. For a stack, it says each thing once.
func nowTexts(all []*rollback, outcomes []outcome) (texts []string) {
	isStack := all[0].want.App.IsService()
	apps, asBefore := map[string][]string{}, 0
	for n, o := range outcomes {
		if isStack && o.asBefore {
			o.now = o.now[1:]
			asBefore++
		}
		for _, text := range o.now {
			if !isStack && len(all) > 1 {
				text = fmt.Sprintf("App %q: %s", all[n].name, text)
			}
			if !slices.Contains(texts, text) {
				texts = append(texts, text)
			}
			apps[text] = append(apps[text], all[n].name)
		}
	}
	for n, text := range texts {
		if isStack && len(apps[text]) < len(all) {
			texts[n] = inventory.Joined(apps[text]) + ": " + text
		}
	}
	switch asBefore {
	case 0:
		return texts
	case len(all):
		return append(texts, "All services run as before the update.")
	}
	return append(texts, "The other services run as before the update.")
}
