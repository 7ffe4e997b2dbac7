package compose

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Level is a compatibility level, which determines the settings of a Compose file that take effect.
//
// When a new release of the provider starts to honour a setting that was ignored before, the instances of stacks with that setting would have to be
// replaced. Upgrading the provider must not cause that. Each stack therefore stores the Level at which its instances were created, and its files are
// read at that Level until an update replaces a service anyway.
type Level int

// The levels. Their numbers are stored, so add new levels only at the end, and point Latest at the last one.
const (
	// FirstLevel is the behaviour of release 4a513180. Each service gets its own copy of a writable file, symbolic links are followed, and the only
	// file permission that is copied is the executable bit.
	FirstLevel Level = iota + 1
	// OptionsLevel (release b3915cf7) adds separate networks, and the keys that the launcher implements.
	OptionsLevel
	// SwarmLevel (release 22a7f2de) adds the keys of Docker Swarm, mac_address, read-only tmpfs mounts, and names without a value in env files.
	SwarmLevel
	// RestartsLevel (release 27526c9d) adds the settings that restart a service even though it lacks the key restart.
	RestartsLevel
	// ZoneLevel adds the mounts of the server's time zone.
	ZoneLevel

	// Latest is the Level of a new stack.
	Latest = ZoneLevel
)

// keyLevels maps each service key that was added after RestartsLevel to the first Level that honours it. At lower levels, the key is removed before
// the service is converted. For older keys, and for settings that are only part of a key, the converting code calls reader.honours instead.
var keyLevels = map[string]Level{}

// Setting is a setting in the Compose files that earlier releases ignored.
type Setting struct {
	Text  string // such as "mac_address of web"
	Since Level  // the first Level that honours it
}

// IgnoredAt returns the project's settings that are ignored at the given level, sorted by the level that introduced them.
func (p *Project) IgnoredAt(level Level) []Setting {
	ignored := slices.DeleteFunc(slices.Clone(p.Settings), func(s Setting) bool { return s.Since <= level })
	slices.SortStableFunc(ignored, func(a, b Setting) int { return cmp.Compare(a.Since, b.Since) })
	return ignored
}

// levelAtLeast reports whether the files are read at the given level or a later one.
func (in Input) levelAtLeast(level Level) bool { return cmp.Or(in.Level, Latest) >= level }

// honours reports whether a setting that was introduced at level since takes effect. It also records the setting in Project.Settings, so that a plan
// can list the settings that are not yet in effect.
func (r *reader) honours(since Level, service, setting string) bool {
	if s := (Setting{setting + " of " + service, since}); !slices.Contains(r.levelSettings, s) {
		r.levelSettings = append(r.levelSettings, s)
	}
	return r.levelAtLeast(since)
}

// dropKeysAboveLevel removes the keys in keyLevels that are ignored at the stack's level, from both the raw and the typed form of the service. It must run
// before anything else reads the service.
func (c *converter) dropKeysAboveLevel() {
	for _, key := range slices.Sorted(maps.Keys(keyLevels)) {
		if c.rawKeys[key] == nil || c.honours(keyLevels[key], c.config.Name, key) {
			continue
		}

		c.rawKeys = maps.Clone(c.rawKeys)
		delete(c.rawKeys, key)
		typed := reflect.ValueOf(&c.config).Elem()
		for _, field := range reflect.VisibleFields(typed.Type()) { // most keys are in embedded structs
			if name, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); name == key {
				typed.FieldByIndex(field.Index).SetZero()
			}
		}
	}
}
