package lease

import (
	"context"
	"slices"
	"strings"
)

// DeleteFree deletes the locks of some services, unless they are held. Up to 27526c9d, each service has left one, which slows down each read of
// a bridge. After an error, the next call deletes the rest.
func (l *Leases) DeleteFree(ctx context.Context, project string, names []string) {
	lockProject, all, _ := l.List(ctx, project)
	for _, p := range all {
		prefix := strings.TrimRight(p.Name, "0123456789")
		isNamed := slices.ContainsFunc(names, func(name string) bool { return profilePrefix(project, name) == prefix })
		if isNamed && !p.Held {
			_ = l.Profiles(lockProject).DeleteProfile(ctx, p.Name)
		}
	}
}
