package renderer

// VersionReader is implemented by App types whose container images name the version of the software in their variables. The engine refuses
// an image whose version the type's rules forbid, whatever its tag says.
type VersionReader interface {
	// ImageVersion returns the version in an image with these variables, or "" if they name none.
	ImageVersion(env map[string]string) string
}
