package lease

import (
	"crypto/sha256"
	"fmt"
)

// NameOf returns the name of the lock for an object that is not an App. App names contain no underscores, so the names can't collide.
func NameOf(kind string, id ...string) string {
	return fmt.Sprintf("%s_%.8x", kind, sha256.Sum256(fmt.Appendf(nil, "%q", id)))
}

// OfOwner returns the name of the lock for a group of Apps, such as a stack, and the resources that they share. The name is part of app.Format.
func OfOwner(name string) string { return NameOf("stack", name) }
