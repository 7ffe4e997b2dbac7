// Package database detects when a container would initialize, or has initialized, an empty database instead of opening the existing data. A health gate
// can't detect that: the official database images create a new database if they find none, and then pass every health check.
package database

import (
	"maps"
	"path"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Database describes a container's database software and data folder.
type Database struct {
	Software string
	Folder   string // the data directory

	initMarkers []string // files in Folder that are written only when a database is initialized; the first is used to search other folders
	copyMarkers []string // files in Folder which show that the data was copied from another server
}

// Of identifies the database of a container from its environment variables. It returns the zero value if the container runs no known database.
func Of(env map[string]string) Database {
	switch software := version.DatabaseOf(env).Software; {
	case software == "PostgreSQL":
		return Database{software, path.Clean(env["PGDATA"]), []string{"PG_VERSION"}, []string{"standby.signal", "backup_label.old"}}
	case software == "MariaDB":
		return Database{software, "/var/lib/mysql", []string{"mysql/db.opt", "mysql/help_topic.frm", "mysql/plugin.frm"}, []string{"grastate.dat"}}
	case software == "MySQL":
		return Database{software, "/var/lib/mysql", []string{"auto.cnf", "private_key.pem"}, []string{"grastate.dat"}}
	case env["MONGO_VERSION"] != "":
		return Database{"MongoDB", "/data/db", []string{"WiredTiger"}, nil}
	}
	return Database{}
}

// envOf returns the environment variables of an instance: those of its image, overridden by the instance's configuration.
func envOf(i *inventory.Instance, imageEnv map[string]string) map[string]string {
	env := map[string]string{}
	maps.Copy(env, imageEnv)
	for key, value := range i.Config {
		if name, is := strings.CutPrefix(key, "environment."); is {
			env[name] = value
		}
	}
	return env
}

// dataMounts returns the source of each writable volume and host folder of an instance, keyed by mount path.
func dataMounts(i *inventory.Instance) map[string]string {
	all := map[string]string{}
	for name, device := range i.Devices {
		device = app.DeviceAsWritten(device) // as the user has configured it, without the provider's adaptations
		if name != app.LogDevice && app.HasDataDisk(map[string]map[string]string{name: device}) {
			all[path.Clean(device["path"])] = device["source"]
		}
	}
	return all
}

// containingMount returns the path of the innermost mount that contains folder, or "" if there is none.
func containingMount(mounts map[string]string, folder string) (found string) {
	for at := range mounts {
		if app.PathIsWithin(folder, at) && len(at) > len(found) {
			found = at
		}
	}
	return found
}
