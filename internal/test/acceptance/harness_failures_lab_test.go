//go:build lab

package acceptance_test

import "strings"

// What an error says about the broken releases of the lab's images.
const (
	failedMigration = "the migration failed"      // the output of example/service:3, and of the stand-ins for applications
	status500       = "500 Internal Server Error" // the HTTP check of a release that is "bad" or "corrupt"
)

// rollsBack applies a configuration, and returns the output. The error must name the cause, because a defect of the provider rolls back too.
func (c *cli) rollsBack(config, cause string) string {
	c.t.Helper()
	out := c.fails(config)
	_, message, found := strings.Cut(out, "Error: Rolled back") // the plan above it may quote the cause from the configuration
	if !found || !words(cause).MatchString(message) {
		c.t.Fatalf("want a rollback because of %q:\n%s", cause, out)
	}
	return out
}
