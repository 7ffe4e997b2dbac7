// Package database notices if a container would start, or has started, a new database in place of one with data. The official images
// initialize a database if they find none, and then pass each health check.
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
	Folder   string // of its data

	witnesses []string // files in that folder that only an initialization writes
	ofCopy    []string // files which show that the data comes from another server
}

// Of reads the variables of a container. The result is zero if it has no database.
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

func envOf(i *inventory.Instance, ofImage map[string]string) map[string]string {
	env := map[string]string{}
	maps.Copy(env, ofImage)
	for key, value := range i.Config {
		if name, is := strings.CutPrefix(key, "environment."); is {
			env[name] = value
		}
	}
	return env
}

// mountsOf returns the source of each writable volume and folder of an instance, by its path.
func mountsOf(i *inventory.Instance) map[string]string {
	all := map[string]string{}
	for name, device := range i.Devices {
		device = app.AsWritten(device)
		if name != app.LogDevice && app.HasDataDisk(map[string]map[string]string{name: device}) {
			all[path.Clean(device["path"])] = device["source"]
		}
	}
	return all
}

// mountOf returns the path of the mount that has a folder; empty for none.
func mountOf(mounts map[string]string, folder string) (found string) {
	for at := range mounts {
		if app.Within(folder, at) && len(at) > len(found) {
			found = at
		}
	}
	return found
}
