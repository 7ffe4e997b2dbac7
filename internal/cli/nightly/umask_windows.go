package nightly

// KeepFilesPrivate does nothing on Windows, where new files inherit the permissions of their folder.
func KeepFilesPrivate() {}
