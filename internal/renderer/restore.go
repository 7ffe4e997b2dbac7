package renderer

import (
	"maps"
	"slices"
)

// A restore point holds the images and the data of one or several Apps at one moment. Several Apps share restore points if they are services of one stack,
// or if an App sets `restore` on an upstream, such as its database.

// Owned returns the sorted names of the upstream Apps whose data is included in this App's restore points.
func (a App) Owned() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(a.Restore)), func(name string) bool { return !a.Restore[name] })
}

// SharesRestorePoints reports whether the App's restore points also include the data of other Apps. All of these Apps must stop while a restore point is
// taken.
func (a App) SharesRestorePoints() bool { return a.IsService() || len(a.Owned()) > 0 }
