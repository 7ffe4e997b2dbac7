package app

import (
	"path"
	"strings"
)

// Within reports whether a path is a folder, or is below it. All absolute paths are within "/", and none is within "".
func Within(file, folder string) bool {
	return strings.HasPrefix(path.Clean(file)+"/", strings.TrimSuffix(path.Clean(folder), "/")+"/")
}

// Overlap reports whether two folders have files in common.
func Overlap(a, b string) bool { return Within(a, b) || Within(b, a) }
