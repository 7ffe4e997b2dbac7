package compose

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Level says which settings of a Compose file take effect.
//
// When the provider begins to honour a setting that it has ignored, the instances of a stack with that setting would have to be replaced. An
// upgrade of the provider must not cause that. So each stack stores the Level with which its instances were created, and its files are read at
// that Level until an update replaces a service anyway.
type Level int

// The levels. Their numbers are stored, so only append to this list, and move Latest.
const (
	// FirstLevel is how 4a513180 read the files: each service has its own copy of a writable file, links are followed, and only Git's modes count.
	FirstLevel Level = iota + 1
	// OptionsLevel, of b3915cf7, adds the keys that need the launcher, and separate networks.
	OptionsLevel
	// SwarmLevel, of 22a7f2de, adds the keys of Docker Swarm, mac_address, a read-only tmpfs, and variables without a value in an env file.
	SwarmLevel
	// RestartsLevel, of 27526c9d, adds the settings that restart a service without the key restart.
	RestartsLevel

	// Latest is the Level of a new stack.
	Latest = RestartsLevel
)

// keyLevels has the Level from which a key of a service is honoured, for the keys that came after RestartsLevel. Below that Level, the key is
// removed before the service is converted. Older keys, and settings that are less than a whole key, call reader.honours themselves.
var keyLevels = map[string]Level{}

// Setting is a setting in the files that earlier releases have ignored.
type Setting struct {
	Text  string // such as "mac_address of web"
	Since Level  // the first Level that honours it
}

// Above returns the settings of the project that a Level ignores, those of the lowest Level first.
func (p *Project) Above(level Level) []Setting {
	ignored := slices.DeleteFunc(slices.Clone(p.Settings), func(s Setting) bool { return s.Since <= level })
	slices.SortStableFunc(ignored, func(a, b Setting) int { return cmp.Compare(a.Since, b.Since) })
	return ignored
}

// reaches reports whether the files are read at a Level or a later one.
func (in Input) reaches(level Level) bool { return cmp.Or(in.Level, Latest) >= level }

// honours adds a setting to Project.Settings, and reports whether it takes effect.
func (r *reader) honours(since Level, service, setting string) bool {
	if s := (Setting{setting + " of " + service, since}); !slices.Contains(r.settings, s) {
		r.settings = append(r.settings, s)
	}
	return r.reaches(since)
}

// dropLaterKeys removes the keys of keyLevels that the Level of the input ignores. It must run before anything reads the service.
func (c *converter) dropLaterKeys() {
	for _, key := range slices.Sorted(maps.Keys(keyLevels)) {
		if c.written[key] == nil || c.honours(keyLevels[key], c.config.Name, key) {
			continue
		}

		c.written = maps.Clone(c.written)
		delete(c.written, key)
		for field, value := range reflect.ValueOf(&c.config).Elem().Fields() {
			if name, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); name == key {
				value.SetZero()
			}
		}
	}
}
