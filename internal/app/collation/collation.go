// Package collation finds and rebuilds the indexes of PostgreSQL that another image has made wrong. PostgreSQL sorts text with the C library or with
// ICU. If another version of these sorts differently, an index misses rows, and a unique index admits duplicates.
package collation

import (
	_ "embed"
	"regexp"
)

// Statements is the input for psql. Its first lines describe the variables that it needs.
//
//go:embed rebuild.sql
var Statements string

// MisplacedRows is part of the error with which Statements fail if a partition has rows that queries would no longer find.
const MisplacedRows = "outside the bounds of their partition"

// debianRelease matches the Debian release in PG_VERSION. The packages for Debian 12 have ended in "pgdg120+1" and, since 2025, in "pgdg12+1".
var debianRelease = regexp.MustCompile(`pgdg(\d\d)`)

// ChangesDistribution reports whether two images of the same major version are built on different distributions. It takes their environment
// variables. The official image, and those that extend it, name a Debian release in PG_VERSION, unless they are built on Alpine.
func ChangesDistribution(from, to map[string]string) bool {
	isComparable := from["PG_VERSION"] != "" && to["PG_VERSION"] != "" && from["PG_MAJOR"] == to["PG_MAJOR"]
	return isComparable && debianRelease.FindString(from["PG_VERSION"]) != debianRelease.FindString(to["PG_VERSION"])
}
