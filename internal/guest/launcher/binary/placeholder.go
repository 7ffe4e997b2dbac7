package binary

// usesPlaceholders is set by UsePlaceholders.
var usesPlaceholders bool

// UsePlaceholders replaces the embedded executables (launcher, agent and link) with a line of text. Only x86_64 and aarch64 get a placeholder; other
// architectures then have no executable.
//
// It is meant for the TestMain of tests that use the simulated Incus server, which never runs these programs. Such tests then behave the same whether or
// not tools/launcher has built the executables.
func UsePlaceholders() { usesPlaceholders = true }

// placeholder returns the text that replaces an executable, or "" if the architecture has no placeholder.
func placeholder(name, architecture string) string {
	if architecture != "x86_64" && architecture != "aarch64" {
		return ""
	}
	return "\x7fELF " + name + " for " + architecture
}
