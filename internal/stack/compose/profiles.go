package compose

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

func (r *reader) activeProfiles() []string {
	return strings.FieldsFunc(r.profiles(), func(c rune) bool { return c == ',' || c == ' ' })
}

// inactiveProfiles returns the value of Project.Inactive.
func (r *reader) inactiveProfiles() (all []string) {
	for _, s := range r.project.DisabledServices {
		all = append(all, s.Profiles...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// missingService matches what compose-go 2.16 says of a service in depends_on, links, volumes_from or network_mode, also if it is only inactive.
var missingService = regexp.MustCompile(`service "([^"]+)" depends on undefined service "([^"]+)"|service "([^"]+)" not found for network_mode`)

// explainInactive returns a better text for an error about a service that is in an inactive profile; empty for any other error.
func (r *reader) explainInactive(text string) string {
	m := missingService.FindStringSubmatch(text)
	if m == nil {
		return ""
	}

	name := cmp.Or(m[2], m[3])
	profiles, _ := object(object(r.model["services"])[name])["profiles"].([]any)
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
