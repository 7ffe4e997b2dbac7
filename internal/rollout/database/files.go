package database

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// serverFiles are the files by which the data folders of PostgreSQL, MariaDB, MySQL and MongoDB are recognized.
var serverFiles = []string{"PG_VERSION", "ibdata1", "WiredTiger"}

// IsFileOfOne reports whether a file belongs to a database.
func IsFileOfOne(e incus.Entry) bool {
	const sqliteHeader, smallestPage = "SQLite format 3\x00", 512
	mayBeSQLite := e.Size() > 0 && e.Size()%smallestPage == 0 // so few files have to be opened
	return slices.Contains(serverFiles, e.Name()) || (mayBeSQLite && e.HasPrefix(sqliteHeader))
}

// FolderOf returns the data folder of the database server in an instance's image, or "" if it has none.
func FolderOf(i *inventory.Instance) string { return Of(envOf(i, nil)).Folder }
