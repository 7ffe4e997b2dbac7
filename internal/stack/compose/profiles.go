package compose

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// activeProfiles returns the Compose profiles that the variable COMPOSE_PROFILES enables.
func (r *reader) activeProfiles() []string {
	return strings.FieldsFunc(r.profilesVariable(), func(c rune) bool { return c == ',' || c == ' ' })
}

// inactiveProfiles returns the profiles of all disabled services, sorted and without duplicates.
func (r *reader) inactiveProfiles() (all []string) {
	for _, s := range r.project.DisabledServices {
		all = append(all, s.Profiles...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// missingService matches the errors of compose-go 2.16 for an undefined service in depends_on, links, volumes_from or network_mode. compose-go
// reports the same errors if the service exists, but its profile is inactive.
var missingService = regexp.MustCompile(`service "([^"]+)" depends on undefined service "([^"]+)"|service "([^"]+)" not found for network_mode`)

// explainInactive returns a more helpful message if the error text is about a service in an inactive profile. Otherwise it returns "".
func (r *reader) explainInactive(text string) string {
	m := missingService.FindStringSubmatch(text)
	if m == nil {
		return ""
	}

	name := cmp.Or(m[2], m[3]) // the missing service; m[1] is the service that needs it, if the message names that
	profiles, _ := asMap(asMap(r.rawProject["services"])[name])["profiles"].([]any)
	if len(profiles) == 0 {
		return ""
	}

	dependent := "another service"
	if m[1] != "" {
		dependent = fmt.Sprintf("service %q", m[1])
	}
	profile := fmt.Sprint(profiles[0])
	return fmt.Sprintf("%s needs service %q, whose profile %s is not active. Set variables = { COMPOSE_PROFILES = %q }",
		dependent, name, profile, strings.Join(append(r.activeProfiles(), profile), ","))
}
