package app

// OwnerOf returns the group of Apps to which an instance, a volume or a network belongs; empty for none.
func OwnerOf(config map[string]string) string { return config[KeyStack] }
