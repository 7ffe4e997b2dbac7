package lease

import (
	"context"
	"slices"
	"strings"
)

// DeleteFree deletes the lock profiles of the named services, unless the locks are held. Releases up to commit 27526c9d left such a profile behind
// for each service of a stack, and these profiles slow down every read of a bridge. Errors are ignored, because the next call deletes whatever is
// left.
func (l *Leases) DeleteFree(ctx context.Context, project string, names []string) {
	lockProject, all, _ := l.List(ctx, project)
	for _, p := range all {
		prefix := strings.TrimRight(p.Name, "0123456789") // without the number of the term
		isNamed := slices.ContainsFunc(names, func(name string) bool { return profilePrefix(project, name) == prefix })
		if isNamed && !p.Held {
			_ = l.Profiles(lockProject).DeleteProfile(ctx, p.Name)
		}
	}
}
