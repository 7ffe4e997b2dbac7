package version

import (
	"cmp"
	"fmt"
	"regexp"
)

// Database is a database in a container image whose data only one major version can use. It is zero for other images.
// Its JSON names are part of app.Format.
type Database struct {
	Software string `json:"software,omitempty"` // a key of databases
	Version  string `json:"version,omitempty"`  // of Software
}

var (
	databases       = map[string]*Policy{"PostgreSQL": PostgreSQL, "MariaDB": MariaDB, "MySQL": MariaDB} // MySQL has such release series too
	databaseRelease = regexp.MustCompile(`\d+(\.\d+)+|^\d+$`)
)

// DatabaseOf reads the variables of an image.
func DatabaseOf(env map[string]string) Database {
	switch {
	case env["PGDATA"] != "" && env["PG_MAJOR"] != "":
		return Database{"PostgreSQL", databaseRelease.FindString(env["PG_MAJOR"])}
	case env["MARIADB_VERSION"] != "":
		return Database{"MariaDB", databaseRelease.FindString(env["MARIADB_VERSION"])}
	case env["MYSQL_MAJOR"] != "" && env["MYSQL_VERSION"] != "":
		return Database{"MySQL", databaseRelease.FindString(env["MYSQL_VERSION"])}
	}
	return Database{}
}

// Refusal returns why next must not start on the data of d, and the steps that lead there; "" if it may. accepted is the version that the
// user has set, and setting is how to accept next.
func (d Database) Refusal(next Database, accepted, setting string) string {
	policy := databases[d.Software]
	if policy == nil || next.Software != d.Software || SameMajor(policy, d.Version, next.Version) {
		return ""
	}
	if accepted != "" && SameMajor(policy, accepted, next.Version) {
		return ""
	}

	steps := "Dump the database, and give it a new volume. Then set %s, apply, and load the dump"
	switch {
	case !d.Precedes(next):
	case d.Software == "MariaDB":
		steps = "Its image converts the data if it has the variable MARIADB_AUTO_UPGRADE=1. Add that, set %s, and apply"
	case d.Software == "MySQL":
		steps = "The server converts the data at its start, from one LTS series to the next: 5.7, 8.0, 8.4, then 9. For such a step, set %s, and apply"
	}
	return d.conflict(next) + fmt.Sprintf(steps, setting)
}

// StackRefusal is Refusal for a service of a stack.
func (d Database) StackRefusal(next Database, accepted, service string) string {
	why := d.Refusal(next, accepted, fmt.Sprintf("overrides = { %q = { version = %q } }", service, next.Version))
	if why == "" || !d.IsPostgreSQL() || !d.Precedes(next) {
		return why
	}
	return d.conflict(next) + fmt.Sprintf("To upgrade it, with a rollback after any error, set overrides = { %q = { upgrade_to = %q } }", service, next.Version)
}

func (d Database) conflict(next Database) string {
	return fmt.Sprintf("the image has %s %s, but the data is from %s. ", d.Software, next.Version, d.Version)
}

// Policy returns the rules for the versions of the software; nil for none.
func (d Database) Policy() *Policy { return databases[d.Software] }

// IsPostgreSQL reports whether that is the software.
func (d Database) IsPostgreSQL() bool { return d.Software == "PostgreSQL" }

// Precedes reports whether next is a later release of the same software.
func (d Database) Precedes(next Database) bool {
	from, _ := Parse(d.Version)
	to, _ := Parse(next.Version)
	return d.Software == next.Software && cmp.Or(from.Number(0)-to.Number(0), from.Number(1)-to.Number(1)) < 0
}
