package renderer

import (
	"maps"
	"slices"
)

// Owned returns the names of the upstream Apps whose data is part of the App's restore points, sorted.
func (a App) Owned() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(a.Restore)), func(name string) bool { return !a.Restore[name] })
}

// SharesRestorePoints reports whether the App's restore points also have the data of other Apps. All of them must stop to take one.
func (a App) SharesRestorePoints() bool { return a.IsService() || len(a.Owned()) > 0 }
