package app

import (
	"path"
	"strings"
)

// PathIsWithin reports whether file is folder itself or lies below it. Every absolute path is within "/", and none is within "".
func PathIsWithin(file, folder string) bool {
	return strings.HasPrefix(path.Clean(file)+"/", strings.TrimSuffix(path.Clean(folder), "/")+"/")
}

// PathsOverlap reports whether two folders are the same, or one contains the other.
func PathsOverlap(a, b string) bool { return PathIsWithin(a, b) || PathIsWithin(b, a) }
