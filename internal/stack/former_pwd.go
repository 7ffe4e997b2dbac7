package stack

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// withFormerPWD returns the project loaded with compose.Input.PWDOfFile if the existing stack depends on that former meaning of ${PWD}, and nil
// otherwise. With the option, ${PWD} in an included or extended file is the folder of that file. now is the project loaded without the option, or nil
// if that failed. The stack depends on the option if its files load only with it, or if a deployed service matches the files only with it.
func withFormerPWD(ctx context.Context, in compose.Input, now *compose.Project, existing Services) *compose.Project {
	if len(existing) == 0 || (now != nil && !now.NestsPWD) { // the stack is new, or the option makes no difference
		return nil
	}
	in.PWDOfFile = true
	former, err := compose.Load(ctx, in)
	if err != nil {
		return nil
	}
	if now != nil && !existing.any(func(s *Service) bool { return s.matchesOnlyFirst(former, now) }) {
		return nil
	}

	former.Notes.Add(app.Warning{Title: compose.Differs, Kind: app.ShownOnce, Text: "in an included or extended file of this stack, ${PWD} is the folder " +
		"of that file. In Docker and in a new stack, it is that of the project. Write . in its place to keep these paths."})
	return former
}

// matchesOnlyFirst reports whether the existing service has a volume or a key value that matches the first project but not the second. The two projects
// come from the same files, loaded with different options.
func (s *Service) matchesOnlyFirst(one, other *compose.Project) bool {
	inOne, _ := one.Service(s.Name)
	inOther, _ := other.Service(s.Name)
	otherKeys := shortDigests(inOther.Keys)
	for key, digest := range shortDigests(inOne.Keys) {
		if digest == s.KeyDigests[key] && digest != otherKeys[key] {
			return true
		}
	}
	return slices.ContainsFunc(s.Volumes, func(name string) bool { return one.Mounts(name) && !other.Mounts(name) })
}
