package follow

import (
	"context"
)

// Moved compares the build that has a digest with the one to which the tag refers. It reads no manifest unless their digests differ.
func (s Source) Moved(ctx context.Context, digest string) (present, latest Build, moved bool, err error) {
	now, err := s.engine.Registry.Digest(ctx, s.Name)
	if err != nil || now == digest {
		return present, latest, false, err
	}

	present, _ = s.read(ctx, digest) // the registry may have deleted it
	latest, err = s.read(ctx, now)
	return present, latest, !latest.is(present), err
}
