package version

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Image is a parsed image reference.
type Image struct {
	Remote      string // name of the image server, such as "docker"; empty for local images and Docker's names
	Alias       string // name on the image server, including slashes; empty for a fingerprint
	Tag         string // tag of an OCI image; may be empty
	Digest      string // digest of an OCI image, "sha256:…"; may be empty
	Fingerprint string // fingerprint of an Incus image, 12 to 64 hexadecimal digits; empty for an alias
	Version     string // version of the software in the tag or alias; may be empty
}

// maxReference is longer than any real reference: host name, path, tag of 128 characters and digest.
const maxReference = 512

var (
	fingerprintPattern = regexp.MustCompile(`^[0-9a-f]{12,64}$`)
	remotePattern      = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)
	// tagPattern is defined in the OCI distribution specification.
	tagPattern    = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9._-]{0,127}$`)
	digestPattern = regexp.MustCompile(`^(sha256:[0-9a-f]{64}|sha512:[0-9a-f]{128})$`)
)

// ociRemotes maps the built-in remotes for OCI registries to their hosts. Images in these registries have no fingerprints.
var ociRemotes = map[string]string{"docker": "docker.io", "ghcr": "ghcr.io", "quay": "quay.io"}

// ParseImage parses a reference: a local alias ("web/1.27.3"), an alias on a remote ("images:debian/13"), an OCI image
// ("docker:library/nginx:1.27", optionally with "@sha256:…") or a fingerprint of at least 12 digits. It also accepts
// Docker's names; see ParseDockerImage.
//
// It doesn't know which remotes exist, so it takes anything for a remote that could be one, such as "nginx" in "nginx:1.28". Version is
// the same in both readings. plan.ResolveImage decides between them.
func ParseImage(ref string) (Image, error) {
	if err := checkReference(ref); err != nil {
		return Image{}, err
	}
	if fingerprintPattern.MatchString(ref) {
		return Image{Fingerprint: ref}, nil
	}
	if first, _, _ := strings.Cut(ref, ":"); strings.Contains(first, "@") || (first != ref && strings.ContainsAny(first, "/[")) {
		return ParseDockerImage(ref)
	}
	var img Image
	rest := ref
	if remote, name, ok := strings.Cut(ref, ":"); ok {
		if err := checkRemote(ref, remote, name); err != nil {
			return Image{}, err
		}
		img.Remote, rest = remote, name
	}
	if name, digest, ok := strings.Cut(rest, "@"); ok {
		if err := checkDigest(ref, digest); err != nil {
			return Image{}, err
		}
		img.Digest, rest = digest, name
	}
	if name, tag, ok := strings.Cut(rest, ":"); ok {
		if !tagPattern.MatchString(tag) {
			return Image{}, notATag(ref, tag)
		}
		img.Tag, rest = tag, name
	}
	if fingerprintPattern.MatchString(rest) && img.Tag == "" && img.Digest == "" && ociRemotes[img.Remote] == "" {
		img.Fingerprint = rest
		return img, nil
	}
	if err := checkAlias(ref, rest); err != nil {
		return Image{}, err
	}
	img.Alias = rest
	img.Version = img.VersionFor(nil)
	return img, nil
}

// OnServer reports whether the reference names an image on the Incus server.
func (i Image) OnServer() bool { return i.Remote == "" && i.Tag == "" && i.Digest == "" }

// String returns the image reference, in the form that ParseImage accepts.
func (i Image) String() string {
	var b strings.Builder
	if i.Remote != "" {
		b.WriteString(i.Remote + ":")
	}
	b.WriteString(i.Fingerprint + i.Alias)
	if i.Tag != "" {
		b.WriteString(":" + i.Tag)
	}
	if i.Digest != "" {
		b.WriteString("@" + i.Digest)
	}
	return b.String()
}

// VersionFor returns the image's tag if it is a version under a policy. If the image has no tag, it uses the last part of the alias.
func (i Image) VersionFor(p *Policy) string {
	text := i.Tag
	if text == "" {
		text = i.Alias[strings.LastIndex(i.Alias, "/")+1:]
	}
	if v, err := ParseFor(p, text); err != nil || v.attached { // stored states have no version for such a tag, and would plan a change
		return ""
	}
	return text
}

func checkReference(ref string) error {
	switch {
	case ref == "":
		return fmt.Errorf("the image is empty: use a name such as \"nginx:1.28\", \"remote:alias\", a local alias or a fingerprint")
	case len(ref) > maxReference:
		return fmt.Errorf("the image has %d characters: use at most %d", len(ref), maxReference)
	case !utf8.ValidString(ref):
		return fmt.Errorf("image %q is not valid UTF-8", ref)
	}
	for _, r := range ref {
		switch {
		case unicode.IsSpace(r):
			return fmt.Errorf("image %q contains a space or line break", ref)
		case !unicode.IsGraphic(r):
			return fmt.Errorf("image %q contains the control character %U", ref, r)
		}
	}
	return nil
}

func checkRemote(ref, remote, name string) error {
	switch {
	case remote == "":
		return fmt.Errorf("image %q has no remote before the colon: remove the colon for a local image", ref)
	case strings.HasPrefix(name, "//"):
		return fmt.Errorf("image %q is a URL: remove %q", ref, remote+"://")
	case name == "":
		return fmt.Errorf("image %q has a remote but no name: use %q", ref, remote+":name")
	case digestPattern.MatchString(ref):
		return fmt.Errorf("image %q is only a digest: use the fingerprint %s for a local image, or \"name@%s\" for a registry", ref, name, ref)
	case !remotePattern.MatchString(remote):
		return fmt.Errorf("image %q: %q is not the name of a remote: use letters, digits, dots, dashes and underscores, and begin with a letter or digit", ref, remote)
	}
	return nil
}

func checkDigest(ref, digest string) error {
	if !digestPattern.MatchString(digest) {
		return fmt.Errorf("image %q: %q is not a digest: use \"sha256:\" followed by 64 hexadecimal digits", ref, digest)
	}
	return nil
}

func notATag(ref, tag string) error {
	return fmt.Errorf("image %q: %q is not a tag: use up to 128 letters, digits, dots, dashes and underscores", ref, tag)
}

func checkAlias(ref, alias string) error {
	if alias == "" {
		return fmt.Errorf("image %q has a tag or digest but no name", ref)
	}
	for segment := range strings.SplitSeq(alias, "/") {
		switch segment {
		case "":
			return fmt.Errorf("image %q has an empty path segment: remove leading, trailing and double slashes", ref)
		case ".", "..":
			return fmt.Errorf("image %q contains %q, which is not a valid name", ref, segment)
		}
	}
	return nil
}
