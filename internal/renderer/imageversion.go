package renderer

// VersionReader is implemented by App types whose container images declare the software's version in an environment variable. The engine checks that
// version against the type's version rules, and rejects a forbidden version regardless of the image's tag.
type VersionReader interface {
	// ImageVersion returns the version that an image's environment variables declare, or "" if they declare none.
	ImageVersion(env map[string]string) string
}
