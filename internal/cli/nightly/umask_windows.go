package nightly

// KeepFilesPrivate does nothing, because new files inherit their rights.
func KeepFilesPrivate() {}
