package nat

import (
	"regexp"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// Instance holds the parts of an instance's configuration that determine its firewall rules on the server.
type Instance struct {
	Wait     string // the value of launcher.WaitKey: a request to make clients wait during an update
	HasRelay bool   // the instance has a TCP proxy device without NAT, for which an Incus process relays the connections
	HasNAT   bool   // the instance has a proxy device with NAT
}

var (
	waitLine = tagLine(launcher.WaitKey)
	natLines = regexp.MustCompile(`(?m)^ +nat: "true"\n +type: proxy\n`)
	// relayLines relies on a device's keys being sorted: with NAT, the key "nat" would come between "listen" and "type".
	relayLines = regexp.MustCompile(`(?m)^ +listen: ['"]?tcp:.*\n +type: proxy\n`)
)

// tagLine returns a pattern that captures the value of a configuration key. The value must not contain spaces.
func tagLine(key string) *regexp.Regexp {
	return regexp.MustCompile(`(?m)^ +` + regexp.QuoteMeta(key) + `: ['"]?([^\s'"]+)['"]?\n`)
}

// ParseInstance extracts an Instance from backup.yaml, the file in which Incus keeps a copy of the instance's configuration. isComplete is false if the
// file lacks the section "pool", which means that Incus is still writing it.
func ParseInstance(file []byte) (i Instance, isComplete bool) {
	own, _, isComplete := strings.Cut(string(file), "\npool:")
	own, _, _ = strings.Cut(own, "\nsnapshots:") // snapshots have configurations of their own
	own += "\n"

	value := func(line *regexp.Regexp) string {
		if found := line.FindStringSubmatch(own); found != nil {
			return found[1]
		}
		return ""
	}
	i = Instance{Wait: value(waitLine)}
	i.HasRelay = relayLines.MatchString(own)
	i.HasNAT = natLines.MatchString(own)
	return i, isComplete
}
