package oneoff

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// OpensRunningDatabase reports whether a copy of an instance would get the data of a database server that is running, or that Incus is about to restart.
// A second server on that data destroys it, because the lock files of databases don't work across containers. replicatesData is set for
// App types such as etcd.
func OpensRunningDatabase(original incus.Instance, replicatesData bool) bool {
	image := app.UnpackImageConfig(original.Config[app.KeyImageConfig])
	isDatabase := replicatesData || (image != nil && isDatabaseImage(image.Env))
	settings, _ := launcher.Parse(original.Config[launcher.Key])
	isServer := settings.Job == nil && original.Config[app.KeyExitPolicy] != app.MustEnd
	mayRun := original.Status != incus.StatusStopped || app.IsTrue(original.ExpandedConfig[renderer.RestartKey])
	hasData := app.HasDataDisk(original.ExpandedDevices) || len(settings.WrittenShares()) > 0
	return isDatabase && isServer && mayRun && hasData
}

func isDatabaseImage(env map[string]string) bool {
	isSet := func(name string) bool { return env[name+"_VERSION"] != "" }
	return version.DatabaseOf(env).Software != "" || slices.ContainsFunc([]string{"MONGO", "REDIS", "VALKEY", "RABBITMQ", "INFLUXDB"}, isSet)
}
