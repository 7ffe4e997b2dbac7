package version

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	goversion "github.com/hashicorp/go-version"
)

// ErrNoVersion is returned for a string that can't be parsed as a version, such as "latest", a digest or a code name.
var ErrNoVersion = errors.New("not a version that can be compared")

// Version is a parsed version from a tag, an alias or a package: numbers, optionally a pre-release and a build.
type Version struct {
	text     string
	epoch    int
	upstream *goversion.Version // numbers and pre-release
	given    int                // how many numbers the text has; upstream pads them with zeros
	build    string             // added by a packager: "1+deb12u2", "alpine3.20"; may be empty
	anyMinor bool               // only the first number is known, as in "pg17"
	attached bool               // the build follows the numbers without a separator, as in "4.9.2deb12"
}

var (
	datePattern  = regexp.MustCompile(`^(\d{4})-(\d{2})-(\d{2})$`)
	epochPattern = regexp.MustCompile(`^(\d{1,6}):(.+)$`)
	// numbersPattern limits the length of each number, so that an all-digit fingerprint isn't mistaken for a version.
	numbersPattern = regexp.MustCompile(`^\d{1,11}(?:\.\d{1,11}){0,7}`)
	// prePattern matches a pre-release with its number. It matches only whole words: "alpine" isn't an alpha. A single letter must be
	// followed by a digit: 3.13.0a4 is a pre-release, but OpenSSL's 1.1.1b is a release.
	prePattern = regexp.MustCompile(`^[-.~_]?(?i:(dev|snapshot|nightly|canary|alpha|beta|preview|pre|rc|[abm]\d)(?:[-.]?(\d{1,9}))?)((?:[-.+~_].*)?)$`)
	// letterPattern matches patch releases with letters: OpenSSL's 1.1.1w, OpenSSH's 9.6p1.
	letterPattern = regexp.MustCompile(`^([a-z])(\d{0,9})((?:[-+~_].*)?)$`)
	buildPattern  = regexp.MustCompile(`^[-+~_.]?([0-9A-Za-z][0-9A-Za-z.+~_-]*)$`)
)

// preOrder is the chronological order of pre-releases.
var preOrder = map[string]int{
	"dev": 0, "snapshot": 0, "nightly": 0, "canary": 0,
	"a": 1, "alpha": 1, "b": 2, "beta": 2, "m": 3, "pre": 3, "preview": 3, "rc": 4,
}

// maxText is longer than any real version and limits the cost of malicious input.
const maxText = 128

// Parse parses a version: "v1.27.3", "16.3-alpine", "24.04", "2.6.12-1+deb12u2", "1:2.6", "1.27.3-rc1", "2025-01-31".
// All errors wrap ErrNoVersion.
func Parse(text string) (Version, error) {
	fail := func(why string) (Version, error) {
		return Version{}, fmt.Errorf("%q is %w: %s", text, ErrNoVersion, why)
	}
	if text == "" {
		return Version{}, fmt.Errorf("%w: the text is empty", ErrNoVersion)
	}
	if len(text) > maxText {
		return Version{}, fmt.Errorf("%w: the text is longer than %d characters", ErrNoVersion, maxText)
	}
	v := Version{text: text}
	rest := text
	if m := epochPattern.FindStringSubmatch(rest); m != nil {
		if _, err := fmt.Sscanf(m[1], "%d", &v.epoch); err != nil {
			return fail("the epoch is not a number")
		}
		rest = m[2]
	}
	if len(rest) > 1 && (rest[0] == 'v' || rest[0] == 'V') {
		rest = rest[1:]
	}
	if m := datePattern.FindStringSubmatch(rest); m != nil {
		rest = m[1] + "." + m[2] + "." + m[3]
	}
	numbers := numbersPattern.FindString(rest)
	if numbers == "" {
		return fail("it does not begin with a number")
	}
	rest = rest[len(numbers):]
	v.given = strings.Count(numbers, ".") + 1

	comparable := numbers
	if m := prePattern.FindStringSubmatch(rest); m != nil {
		word := strings.ToLower(strings.TrimRight(m[1], "0123456789"))
		number := strings.TrimLeft(m[1][len(word):]+m[2], "0")
		comparable += fmt.Sprintf("-%d.%s", preOrder[word], cmp.Or(number, "0"))
		rest = m[3]
	} else if m := letterPattern.FindStringSubmatch(rest); m != nil {
		// The letter becomes one more number, so that 1.1.1b is newer than 1.1.1a.
		comparable += fmt.Sprintf(".%d.%s", m[1][0]-'a'+1, cmp.Or(m[2], "0"))
		rest = m[3]
	}
	if rest != "" {
		m := buildPattern.FindStringSubmatch(rest)
		v.attached = unicode.IsLetter(rune(rest[0])) && strings.Contains(numbers, ".") // without a dot, it may be a commit
		isBuild := v.attached || strings.ContainsAny(rest[:1], "-+~_.")
		if m == nil || !isBuild {
			return fail(fmt.Sprintf("unexpected %q after the numbers", rest))
		}
		v.build = m[1]
	}
	upstream, err := goversion.NewVersion(comparable)
	if err != nil {
		return fail(err.Error())
	}
	v.upstream = upstream
	return v, nil
}

// String returns the text that was parsed.
func (v Version) String() string { return v.text }

// Number returns the version's i-th component, or 0 if there is none. For 1.27.3, Number(1) is 27.
func (v Version) Number(i int) int64 {
	if v.upstream == nil || i >= len(v.upstream.Segments64()) {
		return 0
	}
	return v.upstream.Segments64()[i]
}

// Series returns the first n numbers: "10.11" for 10.11.6 and n = 2.
func (v Version) Series(n int) string {
	parts := make([]string, n)
	for i := range parts {
		parts[i] = fmt.Sprint(v.Number(i))
	}
	return strings.Join(parts, ".")
}

// Prerelease reports whether the version is an alpha, a beta, a release candidate or similar.
func (v Version) Prerelease() bool { return v.upstream != nil && v.upstream.Prerelease() != "" }

// Compare compares epoch, numbers and pre-release, then the build. Builds that begin with a digit are package revisions
// and are compared as Debian does. Other builds ("alpine" and "bookworm") count as equal.
func (v Version) Compare(w Version) int {
	if c := v.compareUpstream(w); c != 0 {
		return c
	}
	if revision(v.build) && revision(w.build) {
		return compareRevisions(v.build, w.build)
	}
	return 0
}

func (v Version) compareUpstream(w Version) int {
	return cmp.Or(cmp.Compare(v.epoch, w.epoch), v.compareSoftware(w))
}

// compareSoftware compares numbers and pre-release only, since builds don't affect the data.
func (v Version) compareSoftware(w Version) int {
	if v.upstream == nil || w.upstream == nil {
		return 0
	}
	if (v.anyMinor || w.anyMinor) && v.Number(0) == w.Number(0) && !v.Prerelease() && !w.Prerelease() {
		return 0
	}
	return v.upstream.Compare(w.upstream)
}

// firstDifference returns the index of the first different number, or -1.
func firstDifference(v, w Version) int {
	for i := range max(len(v.upstream.Segments64()), len(w.upstream.Segments64())) {
		if v.Number(i) != w.Number(i) {
			return i
		}
	}
	return -1
}
