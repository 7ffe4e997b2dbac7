package registry

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// platform is an architecture in the naming of OCI images, with the CPU variants that it can run, best first.
type platform struct {
	architecture string
	variants     []string
}

// platforms maps the kernel's architecture names to OCI platforms, for the architectures whose names differ.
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

// selectImage returns the digest of the entry in a multi-architecture index that best fits the first of the architectures.
func selectImage(entries []descriptor, architectures []string) (string, error) {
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

	var available []string
	for _, e := range entries {
		if e.Platform == nil {
			return e.Digest, nil // an entry without a platform fits all platforms
		}
		available = append(available, e.Platform.String())
	}
	return "", platformError(want, slices.Compact(available))
}

// checkPlatform returns an error if an image runs on none of the architectures.
func checkPlatform(actual v1.Platform, architectures []string) error {
	runs := func(name string) bool {
		return name == actual.Architecture || platformOf(name).architecture == actual.Architecture
	}
	switch {
	case actual.Architecture == "":
		return fmt.Errorf("%w: its configuration names no architecture", ErrInvalid)
	case len(architectures) > 0 && (cmp.Or(actual.OS, "linux") != "linux" || !slices.ContainsFunc(architectures, runs)):
		return platformError(platformOf(architectures[0]), []string{actual.String()})
	}
	return nil
}

// platformError returns an ErrArchitecture that lists the available platforms.
func platformError(want platform, available []string) error {
	return fmt.Errorf("%w (linux/%s), only for %s", ErrArchitecture, want.architecture, cmp.Or(oneLine(strings.Join(available, ", ")), "other purposes"))
}
