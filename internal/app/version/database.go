package version

import (
	"cmp"
	"fmt"
	"regexp"
)

// This file recognizes database servers in container images, and keeps a new major version from starting on data that it can't use.

// Database identifies the database server in a container image, for software whose data files are tied to one major version. It is the zero value for
// all other images. Its JSON names are part of app.Format.
type Database struct {
	Software string `json:"software,omitempty"` // a key of databasePolicies
	Version  string `json:"version,omitempty"`  // the version of Software
}

var (
	databasePolicies = map[string]*Policy{"PostgreSQL": PostgreSQL, "MariaDB": MariaDB, "MySQL": MariaDB} // MySQL has release series like MariaDB
	databaseRelease  = regexp.MustCompile(`\d+(\.\d+)+|^\d+$`)
)

// DatabaseOf detects the database server from the environment variables of an image.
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

// Refusal returns a message that explains why next must not start on data that d has written, and how to migrate the data. It returns "" if next may start.
//
// The user can override the check by setting a version: accepted is that version, or empty. setting is the configuration text that would accept next,
// and is quoted in the message.
func (d Database) Refusal(next Database, accepted, setting string) string {
	policy := databasePolicies[d.Software]
	// There is no conflict without a known database on both sides, or within one major version.
	if policy == nil || next.Software != d.Software || SameMajor(policy, d.Version, next.Version) {
		return ""
	}
	if accepted != "" && SameMajor(policy, accepted, next.Version) {
		return ""
	}

	steps := "Dump the database, and give it a new volume. Then set %s, apply, and load the dump"
	switch {
	case !d.Precedes(next): // a downgrade always needs a dump
	case d.Software == "MariaDB":
		steps = "Its image converts the data if it has the variable MARIADB_AUTO_UPGRADE=1. Add that, set %s, and apply"
	case d.Software == "MySQL":
		steps = "The server converts the data at its start, from one LTS series to the next: 5.7, 8.0, 8.4, then 9. For such a step, set %s, and apply"
	}
	return d.conflictText(next) + fmt.Sprintf(steps, setting)
}

// StackRefusal is like Refusal, but for a service of a stack. For a newer PostgreSQL, the message recommends the automatic upgrade with upgrade_to.
func (d Database) StackRefusal(next Database, accepted, service string) string {
	why := d.Refusal(next, accepted, fmt.Sprintf("overrides = { %q = { version = %q } }", service, next.Version))
	if why == "" || !d.IsPostgreSQL() || !d.Precedes(next) {
		return why
	}
	return d.conflictText(next) + fmt.Sprintf("To upgrade it, with a rollback after any error, set overrides = { %q = { upgrade_to = %q } }",
		service, next.Version)
}

func (d Database) conflictText(next Database) string {
	return fmt.Sprintf("the image has %s %s, but the data is from %s. ", d.Software, next.Version, d.Version)
}

// Policy returns the versioning rules of the database software, or nil if d is not a known database.
func (d Database) Policy() *Policy { return databasePolicies[d.Software] }

// IsPostgreSQL reports whether the database software is PostgreSQL.
func (d Database) IsPostgreSQL() bool { return d.Software == "PostgreSQL" }

// Precedes reports whether next is a later release of the same software.
func (d Database) Precedes(next Database) bool {
	from, _ := Parse(d.Version)
	to, _ := Parse(next.Version)
	// Compare the first numbers of the versions, and the second numbers if those are equal.
	return d.Software == next.Software && cmp.Or(from.Number(0)-to.Number(0), from.Number(1)-to.Number(1)) < 0
}
