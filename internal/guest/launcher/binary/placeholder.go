package binary

var placeholders bool

// UsePlaceholders replaces the launcher, the agent and the link for 64-bit servers with a line of text, and leaves none for others. It is for the
// TestMain of tests on the simulated server, which runs no program. They then behave alike whether or not tools/launcher has run.
func UsePlaceholders() { placeholders = true }

// placeholder returns the content of a program; empty if there is none for the architecture.
func placeholder(name, architecture string) string {
	if architecture != "x86_64" && architecture != "aarch64" {
		return ""
	}
	return "\x7fELF " + name + " for " + architecture
}
