package registry

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// platform is an architecture as images name it, with the variants that it runs, best first.
type platform struct {
	architecture string
	variants     []string
}

// platforms has the architectures whose names differ between the kernel and images.
var platforms = map[string]platform{
	"x86_64":      {"amd64", []string{"", "v1"}},
	"i686":        {"386", []string{""}},
	"aarch64":     {"arm64", []string{"v8", ""}},
	"armv8l":      {"arm", []string{"v8", "v7", "v6", "v5", ""}},
	"armv7l":      {"arm", []string{"v7", "v6", "v5", ""}},
	"armv6l":      {"arm", []string{"v6", "v5", ""}},
	"loongarch64": {"loong64", []string{""}},
	"mips64":      {"mips64le", []string{""}},
}

func platformOf(architecture string) platform {
	if p, ok := platforms[architecture]; ok {
		return p
	}
	return platform{architecture, []string{""}}
}

// choose returns the digest of the image in an index for the first of the architectures.
func choose(entries []descriptor, architectures []string) (string, error) {
	if len(architectures) == 0 {
		return "", fmt.Errorf("%w, which is unknown", ErrArchitecture)
	}
	want := platformOf(architectures[0])
	entries = slices.DeleteFunc(slices.Clone(entries), func(e descriptor) bool {
		return !digestPattern.MatchString(e.Digest) || (e.Platform != nil && e.Platform.OS == "unknown") // attestations have that platform
	})
	for _, variant := range want.variants {
		for _, e := range entries {
			if p := e.Platform; p != nil && p.OS == "linux" && p.Architecture == want.architecture && p.Variant == variant {
				return e.Digest, nil
			}
		}
	}
	var has []string
	for _, e := range entries {
		if e.Platform == nil {
			return e.Digest, nil // it is for any platform
		}
		has = append(has, e.Platform.String())
	}
	return "", otherPlatform(want, slices.Compact(has))
}

// checkPlatform returns an error if an image runs on none of the architectures.
func checkPlatform(has v1.Platform, architectures []string) error {
	runs := func(name string) bool {
		return name == has.Architecture || platformOf(name).architecture == has.Architecture
	}
	switch {
	case has.Architecture == "":
		return fmt.Errorf("%w: its configuration names no architecture", ErrInvalid)
	case len(architectures) > 0 && (cmp.Or(has.OS, "linux") != "linux" || !slices.ContainsFunc(architectures, runs)):
		return otherPlatform(platformOf(architectures[0]), []string{has.String()})
	}
	return nil
}

func otherPlatform(want platform, has []string) error {
	return fmt.Errorf("%w (linux/%s), only for %s", ErrArchitecture, want.architecture, cmp.Or(oneLine(strings.Join(has, ", ")), "other purposes"))
}
