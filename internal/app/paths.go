package app

import (
	"path"
	"strings"
)

// Within reports whether file is folder itself or lies below it. Every absolute path is within "/", and none is within "".
func Within(file, folder string) bool {
	return strings.HasPrefix(path.Clean(file)+"/", strings.TrimSuffix(path.Clean(folder), "/")+"/")
}

// Overlap reports whether two folders are the same, or one contains the other.
func Overlap(a, b string) bool { return Within(a, b) || Within(b, a) }
