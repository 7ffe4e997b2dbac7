package follow

import (
	"context"
)

// Moved reports whether the tag now points to a different image than the build with the given digest. present is that build, and latest is the
// tag's build. If the tag still has that digest, Moved reads no manifest, and both builds are zero values.
func (s Source) Moved(ctx context.Context, digest string) (present, latest Build, moved bool, err error) {
	tagDigest, err := s.engine.Registry.Digest(ctx, s.Name)
	if err != nil || tagDigest == digest {
		return present, latest, false, err
	}

	present, _ = s.fetchBuild(ctx, digest) // the registry may have deleted it
	latest, err = s.fetchBuild(ctx, tagDigest)
	// Different digests aren't enough: the digest also changes if only the image for another architecture does.
	return present, latest, !latest.isSameImage(present), err
}
