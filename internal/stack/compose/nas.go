package compose

import (
	"cmp"
	"net"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file converts named volumes whose driver_opts describe an NFS or SMB share. The keys are those of Docker's local driver: "type", "device", and
// "o" with the comma-separated mount options. Docker passes these options straight to the kernel, whereas the provider uses mount(8), here
// called "the mount program". SMB and CIFS mean the same protocol.

var (
	shareOption = regexp.MustCompile(`^[a-z0-9_]+(=[^"]*)?$`)
	shareHost   = regexp.MustCompile(`^\w[\w.-]*$|^[0-9a-fA-F:]+$`)
	shareOwner  = regexp.MustCompile(`^\d{0,9}$`)
)

var (
	// mountProgramOptions lists options that are rejected because the mount program would act on them. In Docker, they reach the kernel, which has no
	// use for them.
	mountProgramOptions = []string{"bind", "rbind", "move", "remount", "loop", "offset", "helper", "uhelper", "credentials", "cred"}
	// skippedShareOptions lists options that are not passed on: fstab options, which have no effect in Docker either, and options that become fields
	// of launcher.Share.
	skippedShareOptions = []string{"", "defaults", "auto", "noauto", "nofail", "_netdev", "bg", "fg", "rw", "ro", "addr", "ip"}
	// smbLongNames maps SMB options to their long names, because the short names mean something else to the mount program.
	smbLongNames = map[string]string{"user": "username", "pass": "password"}
)

func isNetworkShare(options map[string]string) bool {
	return launcher.IsShareKind(options["type"])
}

// addShare validates the driver_opts of a network share, and mounts the share.
func (c *converter) addShare(m mount, options map[string]string) {
	written := launcher.Share{Options: strings.Split(options["o"], ",")} // only for looking up the options as written; share is the result
	share := launcher.Share{Kind: options["type"], Device: options["device"], Path: m.Target}
	share.ReadOnly = m.ReadOnly || slices.Contains(written.Options, "ro")
	share.Host = strings.Trim(cmp.Or(written.Option("addr"), written.Option("ip"), hostInDevice(share)), "[]")
	share.Device = unescapedDevice(share, written.Option("addr"))
	if part := m.subpath(); part != "" {
		share.Device = strings.TrimSuffix(share.Device, "/") + part
	}

	if c.hasCommaInLogin(options["o"]) {
		c.reject(m.composeKey, "the login of volume %q has a comma, which mount can't pass on. Choose another one on the NAS. "+
			"Or mount the share on the server, and write its absolute path", m.Source)
		return
	}
	for _, option := range written.Options {
		name, _, _ := strings.Cut(strings.TrimSpace(option), "=")
		option = cmp.Or(smbLongNames[name], name) + strings.TrimPrefix(strings.TrimSpace(option), name)
		switch {
		case slices.Contains(skippedShareOptions, name):
		case !shareOption.MatchString(option) || hasControlChar(option): // don't quote the option, which may be part of a password
			c.reject(m.composeKey, "o of volume %q has an invalid option. Write NAME or NAME=VALUE, without commas and double quotes in a value", m.Source)
		case slices.Contains(mountProgramOptions, name):
			c.reject(m.composeKey, "o of volume %q has %s, which Docker can't use either. Remove it. For a login, write username=…,password=${NAME}",
				m.Source, name)
		default:
			share.Options = append(share.Options, option)
		}
	}
	c.checkShare(m, share)

	mountShare(&c.App, share)
	c.Keys["shares"] = digest(c.App.Container.Options.Shares) // a plan detects changes by these digests
	c.privateValues = append(c.privateValues, privateValue{name: "the password of " + m.Source, value: share.Option("password"), isSecret: true})
}

// mountShare adds a share to an App. A small tmpfs occupies the mount point until the server has mounted the share.
func mountShare(a *renderer.App, share launcher.Share) {
	shares := append(slices.Clone(a.Container.Options.Shares), share)
	slices.SortFunc(shares, func(a, b launcher.Share) int { return strings.Compare(a.Path, b.Path) })
	a.Container.Options.Shares = shares
	a.Tmpfs = append(slices.Clone(a.Tmpfs), renderer.Tmpfs{Path: share.Path, Size: 4096, Options: map[string]string{"mode": "0555"}})
}

var (
	// escapedComma matches a password with a doubled comma, and captures the text after it.
	escapedComma = regexp.MustCompile(`\bpass(?:word)?2?=[^,]+,,([^,=]+)(?:,|$)`)
	// knownMountOption matches text that starts with a common mount option, and so is unlikely to be the rest of a password.
	knownMountOption = regexp.MustCompile(`^\s*((pass(word)?|user(name)?|dom(ain)?|vers|[ug]id|(file|dir)_mode|iocharset|sec|cache|port|addr|ip|[rw]size)=|` +
		`(|r[ow]|no[a-z]+|force[ug]id|soft|hard|seal|guest|mfsymlinks|serverino|relatime|a?sync|defaults|auto|_netdev)(,|$))`)
	endsInLogin = regexp.MustCompile(`\b(pass(word)?2?|user(name)?|domain)=$`)
)

// hasCommaInLogin reports whether a comma in the mount options seems to be part of a password, user name or domain. It detects a variable that
// contains a comma, and a doubled comma, which is the kernel's escape for a comma in a password.
func (r *reader) hasCommaInLogin(options string) bool {
	for _, value := range r.variables { // the values for ${NAME}, which have already been substituted in options
		before, _, isUsed := strings.Cut(options, value)
		_, rest, hasComma := strings.Cut(value, ",")
		if isUsed && hasComma && endsInLogin.MatchString(before) && !knownMountOption.MatchString(strings.TrimLeft(rest, ",")) {
			return true
		}
	}

	m := escapedComma.FindStringSubmatch(options)
	return m != nil && !knownMountOption.MatchString(m[1])
}

// unescapedDevice decodes URL escapes such as %20 in the device of an SMB share, in the cases where Docker 28 does. Docker parses the device as a URL
// when it has to resolve the host name in it, that is, when the device has a host name, and the option addr is missing or an IPv4 address.
func unescapedDevice(share launcher.Share, addr string) string {
	resolvesAddr := addr != "" && net.ParseIP(addr).To4() == nil
	if share.Kind != launcher.CIFS || resolvesAddr || net.ParseIP(hostInDevice(share)) != nil {
		return share.Device
	}

	device, err := url.PathUnescape(share.Device)
	if err != nil {
		return share.Device
	}
	return device
}

// hostInDevice returns the host part of a share's device, which is "host:/path" for NFS and "//host/path" for SMB.
func hostInDevice(share launcher.Share) string {
	if share.IsNFS() {
		host, _, _ := strings.Cut(share.Device, ":/")
		return host
	}
	host, _, _ := strings.Cut(strings.TrimPrefix(share.Device, "//"), "/")
	return host
}

// checkShare validates the device, host and owner of a share.
func (c *converter) checkShare(m mount, share launcher.Share) {
	hasDevice, example := strings.HasPrefix(share.Device, "//") && strings.Count(share.Device, "/") > 2, "//192.168.1.20/media"
	if share.IsNFS() {
		hasDevice, example = strings.Contains(share.Device, ":/"), ":/volume1/media"
	}

	switch {
	case renderer.HasPlaceholder(share.Host + share.Device):
		c.reject(m.composeKey, "the address of volume %q has a secret, but plans show it. Move that value to `variables`", m.Source)
	case !hasDevice || hasControlChar(share.Device):
		c.reject(m.composeKey, "the device of volume %q is %q. Write one such as %q", m.Source, share.Device, example)
	case !shareHost.MatchString(share.Host):
		c.reject(m.composeKey, "volume %q needs the address of its NAS. Add one such as addr=192.168.1.20 to its o", m.Source)
	case !shareOwner.MatchString(share.Option("uid")) || !shareOwner.MatchString(share.Option("gid")):
		c.reject(m.composeKey, "uid and gid of volume %q must be numbers", m.Source)
	}
}

// isShareAt reports whether the App mounts a network share at the path at.
func isShareAt(a renderer.App, at string) bool {
	return slices.ContainsFunc(a.Container.Options.Shares, func(share launcher.Share) bool { return share.Path == at })
}

// HiddenBy returns the path of a mount that would be hidden by the share at sharePath, or "" if there is none. Shares are mounted after the other
// mounts, so they hide those below them. Nested shares, and the files that the launcher copies at startup, come later still and stay visible.
func HiddenBy(a renderer.App, sharePath string) string {
	for _, at := range slices.Sorted(slices.Values(mountPaths(a))) {
		if isShareAt(a, sharePath) && strings.HasPrefix(at, sharePath+"/") && !isShareAt(a, path.Clean(at)) {
			return at
		}
	}
	return ""
}

// checkBelowShares rejects mounts that a share would hide.
func (c *converter) checkBelowShares() {
	for _, share := range c.App.Container.Options.Shares {
		if at := HiddenBy(c.App, share.Path); at != "" {
			c.reject("volumes", "the share at %s would hide the mount at %s. Mount one of the two elsewhere. "+
				"Or mount the share on the server, and write its absolute path", share.Path, at)
		}
	}
}
