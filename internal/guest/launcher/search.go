//go:build linux

package main

import (
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// searchDomains returns the domains in which the program looks up short names: those of Compose's dns_search or, as in Docker, those of the server.
func searchDomains(s launcher.Settings) []string {
	onServer, err := os.ReadFile(launcher.ServerResolvConf)
	if err == nil {
		warnOnError("unmount "+launcher.ServerResolvConf, unix.Unmount(launcher.ServerResolvConf, 0))
	}
	if len(s.Resolver.Search) > 0 {
		return s.Resolver.Search
	}
	return searchDomainsIn(string(onServer))
}

func isSearchLine(line string) bool {
	words := strings.Fields(line)
	return len(words) > 0 && (words[0] == "search" || words[0] == "domain")
}

// searchDomainsIn returns the search domains in the content of a resolv.conf. Of several lines, the last one counts.
func searchDomainsIn(resolvConf string) (domains []string) {
	for line := range strings.Lines(resolvConf) {
		if isSearchLine(line) {
			domains = strings.Fields(line)[1:]
		}
	}
	return domains
}

// withSearchDomains adds search domains to the content of a resolv.conf. They follow the bridge's domain, so that a service takes precedence over a
// machine of the same name.
func withSearchDomains(resolvConf string, more []string) string {
	domains := searchDomainsIn(resolvConf)
	more = slices.DeleteFunc(slices.Clone(more), func(domain string) bool { return domain == "." || slices.Contains(domains, domain) }) // "." means none
	if len(more) == 0 {
		return resolvConf
	}
	others := slices.DeleteFunc(strings.Split(strings.TrimSpace(resolvConf), "\n"), isSearchLine)
	return strings.Join(append(others, "search "+strings.Join(append(domains, more...), " ")), "\n") + "\n"
}
