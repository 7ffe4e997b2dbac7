package app

// StackOf returns the name of the stack that an instance, a volume or a network belongs to, given its configuration. It returns "" if there is none.
func StackOf(config map[string]string) string { return config[KeyStack] }
