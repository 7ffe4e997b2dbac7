package rollout

import (
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// mergeOutcomeTexts merges the sentences that describe each App's state after a rollback into one list for Failure.Now. outcomes[n] belongs to
// all[n].
//
// In a group of several standalone Apps, each sentence is prefixed with its App. In a stack, identical sentences appear once, prefixed with the
// services that they apply to unless they apply to all. A final sentence covers the services that simply run as before.
func mergeOutcomeTexts(all []*rollback, outcomes []outcome) (texts []string) {
	isStack := all[0].want.App.IsService()
	appsByText, asBeforeCount := map[string][]string{}, 0
	for n, o := range outcomes {
		if isStack && o.runsAsBefore {
			o.texts = o.texts[1:] // the final sentence replaces this one
			asBeforeCount++
		}
		for _, text := range o.texts {
			if !isStack && len(all) > 1 {
				text = fmt.Sprintf("App %q: %s", all[n].appName, text)
			}
			if !slices.Contains(texts, text) {
				texts = append(texts, text)
			}
			appsByText[text] = append(appsByText[text], all[n].appName)
		}
	}

	for n, text := range texts {
		if isStack && len(appsByText[text]) < len(all) {
			texts[n] = inventory.Joined(appsByText[text]) + ": " + text
		}
	}

	switch asBeforeCount {
	case 0:
		return texts
	case len(all):
		return append(texts, "All services run as before the update.")
	}
	return append(texts, "The other services run as before the update.")
}
