package connect

func writable(path string) bool { return existing(path) != "" }
