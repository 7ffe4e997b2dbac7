package renderer

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// RestartKey is the Incus key that restarts an instance after its main process has exited.
const RestartKey = "boot.autorestart"

// Lifecycle specifies how an App's instances are restarted and stopped. The zero value selects the provider's defaults.
type Lifecycle struct {
	Restart     *bool         // whether Incus restarts an instance after a crash
	StopTimeout time.Duration // how long a graceful stop may take, in whole seconds
}

// Config returns the settings as instance configuration. The stop timeout is stored in one of the provider's own user.* keys, because restricted projects
// forbid Incus's key for it.
func (l Lifecycle) Config() map[string]string {
	config := map[string]string{}
	if l.Restart != nil {
		config[RestartKey] = strconv.FormatBool(*l.Restart)
	}
	if l.StopTimeout > 0 {
		config[app.KeyStopTimeout] = strconv.Itoa(int(l.StopTimeout.Seconds()))
	}
	return config
}

// IsBootKey reports whether an Incus key controls how the server starts or stops an instance. Such keys are updated in place.
func IsBootKey(key string) bool { return strings.HasPrefix(key, "boot.") }

// checkLifecycle rejects an App that configures restarts twice: in Lifecycle, and with RestartKey in the argument config.
func checkLifecycle(a App) []Problem {
	if _, given := a.Config[RestartKey]; !given || a.Lifecycle.Restart == nil {
		return nil
	}
	return []Problem{{
		fmt.Sprintf("config[%q]", RestartKey), "Duplicate key",
		"The argument restart already sets the Incus key " + RestartKey + ". Remove this key from config, or remove restart.",
	}}
}
