package connect

// writable reports whether the file exists. Windows has no access(2) with which to check the permission.
func writable(path string) bool { return pathIfExists(path) != "" }
