package nat

import (
	"regexp"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// Instance has the parts of an instance's configuration from which its rules follow.
type Instance struct {
	Wait        string // the value of launcher.WaitKey
	ClosedPorts string // the value of launcher.ClosedKey
	HasRelay    bool   // it has a proxy device for TCP without NAT
	HasNAT      bool   // it has one with NAT
	Interface   string // the server's end of its eth0
}

var (
	waitLine      = tagLine(launcher.WaitKey)
	closedLine    = tagLine(launcher.ClosedKey)
	interfaceLine = tagLine("volatile.eth0.host_name")
	natLines      = regexp.MustCompile(`(?m)^ +nat: "true"\n +type: proxy\n`)
	// relayLines relies on the sorted keys of a device, where "nat" would come between these two.
	relayLines = regexp.MustCompile(`(?m)^ +listen: ['"]?tcp:.*\n +type: proxy\n`)
)

func tagLine(key string) *regexp.Regexp {
	return regexp.MustCompile(`(?m)^ +` + regexp.QuoteMeta(key) + `: ['"]?([^\s'"]+)['"]?\n`)
}

// ParseInstance reads the file backup.yaml of an instance. It reports false if Incus is still writing the file.
func ParseInstance(file []byte) (i Instance, isComplete bool) {
	own, _, isComplete := strings.Cut(string(file), "\npool:")
	own, _, _ = strings.Cut(own, "\nsnapshots:")
	own += "\n"

	value := func(line *regexp.Regexp) string {
		if found := line.FindStringSubmatch(own); found != nil {
			return found[1]
		}
		return ""
	}
	i = Instance{Wait: value(waitLine), ClosedPorts: value(closedLine), Interface: value(interfaceLine)}
	i.HasRelay = relayLines.MatchString(own)
	i.HasNAT = natLines.MatchString(own)
	return i, isComplete
}
