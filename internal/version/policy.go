package version

// Policy describes how a piece of software numbers its releases, and which version changes it supports.
type Policy interface {
	// Classify returns the kind of a change and an explanation.
	Classify(from, to Version) (Change, string)
	// Check reports whether the change is supported.
	Check(from, to Version) Verdict
}

// semantic is semantic versioning (semver.org), the default. It allows all changes.
var semantic = scheme{major: leading(1), minor: 2, noun: "major version"}

var policies = map[string]Policy{
	"postgres":          postgres,
	"etcd":              etcd,
	"galera":            mariadb,
	"k8s-control-plane": controlPlane,
	"k8s-worker":        worker,
	"prometheus":        prometheus,
}

// PolicyOf returns the policy of an App type: its own, or semantic versioning.
func PolicyOf(appType string) Policy {
	if p, ok := policies[appType]; ok {
		return p
	}
	return semantic
}

// leading returns a scheme.major function for software whose first n numbers always identify the major release.
func leading(n int) func(Version) int { return func(Version) int { return n } }

// ParseFor is like Parse, but also knows how the images of an App type name their versions.
func ParseFor(appType, text string) (Version, error) {
	if s, _ := PolicyOf(appType).(scheme); s.parse != nil {
		return s.parse(text)
	}
	return Parse(text)
}
