package follow

import (
	"context"
)

// Moved reports whether the tag now points to a different image than the build with the given digest. If the tag still has that digest, Moved reads no
// manifest and returns zero builds.
func (s Source) Moved(ctx context.Context, digest string) (present, latest Build, moved bool, err error) {
	now, err := s.engine.Registry.Digest(ctx, s.Name)
	if err != nil || now == digest {
		return present, latest, false, err
	}

	present, _ = s.read(ctx, digest) // the registry may have deleted it
	latest, err = s.read(ctx, now)
	return present, latest, !latest.isSameImage(present), err
}
