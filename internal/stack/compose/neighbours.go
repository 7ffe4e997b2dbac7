package compose

import (
	"path"
	"strings"
)

// IsDatabaseImage reports whether an image is that of a well-known database, cache or queue.
func IsDatabaseImage(image string) bool {
	name, _, _ := strings.Cut(path.Base(image), "@")
	name, _, _ = strings.Cut(name, ":")
	return databases.MatchString(name)
}

// Hosts returns, in lower case, the names that a service's variables and command use as hosts. The files of a proxy would name all services.
func (s Service) Hosts() map[string]bool {
	a := s.App
	a.Files = nil
	a.Volumes = nil
	return hostsIn(a)
}
