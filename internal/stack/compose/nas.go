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

// This file reads the volumes whose driver_opts name a share on NFS or SMB.

var (
	shareOption = regexp.MustCompile(`^[a-z0-9_]+(=[^"]*)?$`)
	shareHost   = regexp.MustCompile(`^\w[\w.-]*$|^[0-9a-fA-F:]+$`)
	shareOwner  = regexp.MustCompile(`^\d{0,9}$`)
)

var (
	// ofMountProgram are the options that the program mount would act on. Docker passes them to the kernel, which has no use for them.
	ofMountProgram = []string{"bind", "rbind", "move", "remount", "loop", "offset", "helper", "uhelper", "credentials", "cred"}
	// withoutEffect are the options of fstab, which are also without effect in Docker, and those for which the Share has fields.
	withoutEffect = []string{"", "defaults", "auto", "noauto", "nofail", "_netdev", "bg", "fg", "rw", "ro", "addr", "ip"}
	// longNames has the options of SMB whose short names mean something else to the program mount.
	longNames = map[string]string{"user": "username", "pass": "password"}
)

func isShare(options map[string]string) bool {
	return launcher.IsShareKind(options["type"])
}

// addShare mounts a share.
func (c *converter) addShare(m mount, options map[string]string) {
	written := launcher.Share{Options: strings.Split(options["o"], ",")}
	share := launcher.Share{Kind: options["type"], Device: options["device"], Path: m.Target}
	share.ReadOnly = m.ReadOnly || slices.Contains(written.Options, "ro")
	share.Host = strings.Trim(cmp.Or(written.Option("addr"), written.Option("ip"), hostOf(share)), "[]")
	share.Device = unescapedDevice(share, written.Option("addr"))
	if part := m.subpath(); part != "" {
		share.Device = strings.TrimSuffix(share.Device, "/") + part
	}

	if c.splitsLogin(options["o"]) {
		c.reject(m.key, "the login of volume %q has a comma, which mount can't pass on. Choose another one on the NAS. "+
			"Or mount the share on the server, and write its absolute path", m.Source)
		return
	}
	for _, option := range written.Options {
		name, _, _ := strings.Cut(strings.TrimSpace(option), "=")
		option = cmp.Or(longNames[name], name) + strings.TrimPrefix(strings.TrimSpace(option), name)
		switch {
		case slices.Contains(withoutEffect, name):
		case !shareOption.MatchString(option) || hasControl(option): // it may be a part of a password
			c.reject(m.key, "o of volume %q has an invalid option. Write NAME or NAME=VALUE, without commas and double quotes in a value", m.Source)
		case slices.Contains(ofMountProgram, name):
			c.reject(m.key, "o of volume %q has %s, which Docker can't use either. Remove it. For a login, write username=…,password=${NAME}", m.Source, name)
		default:
			share.Options = append(share.Options, option)
		}
	}
	c.checkShare(m, share)

	mountShare(&c.App, share)
	c.Keys["shares"] = digest(c.App.Container.Options.Shares)
	c.private = append(c.private, privateValue{name: "the password of " + m.Source, text: share.Option("password"), secret: true})
}

// mountShare gives an App a share. A tmpfs holds its place until the server has mounted it.
func mountShare(a *renderer.App, share launcher.Share) {
	shares := append(slices.Clone(a.Container.Options.Shares), share)
	slices.SortFunc(shares, func(a, b launcher.Share) int { return strings.Compare(a.Path, b.Path) })
	a.Container.Options.Shares = shares
	a.Tmpfs = append(slices.Clone(a.Tmpfs), renderer.Tmpfs{Path: share.Path, Size: 4096, Options: map[string]string{"mode": "0555"}})
}

var (
	escapedComma = regexp.MustCompile(`\bpass(?:word)?2?=[^,]+,,([^,=]+)(?:,|$)`)
	usualOption  = regexp.MustCompile(`^\s*((pass(word)?|user(name)?|dom(ain)?|vers|[ug]id|(file|dir)_mode|iocharset|sec|cache|port|addr|ip|[rw]size)=|` +
		`(|r[ow]|no[a-z]+|force[ug]id|soft|hard|seal|guest|mfsymlinks|serverino|relatime|a?sync|defaults|auto|_netdev)(,|$))`)
	endsInLogin = regexp.MustCompile(`\b(pass(word)?2?|user(name)?|domain)=$`)
)

// splitsLogin reports whether a comma in the options belongs to a password or a name. The kernel takes two for one in a password.
func (r *reader) splitsLogin(options string) bool {
	for _, value := range r.variables {
		before, _, isUsed := strings.Cut(options, value)
		_, rest, hasComma := strings.Cut(value, ",")
		if isUsed && hasComma && endsInLogin.MatchString(before) && !usualOption.MatchString(strings.TrimLeft(rest, ",")) {
			return true
		}
	}

	m := escapedComma.FindStringSubmatch(options)
	return m != nil && !usualOption.MatchString(m[1])
}

// unescapedDevice reads the device as a URL if Docker 28 does: that is when it resolves the host of SMB in the device, and not in addr.
func unescapedDevice(share launcher.Share, addr string) string {
	resolvesAddr := addr != "" && net.ParseIP(addr).To4() == nil
	if share.Kind != launcher.CIFS || resolvesAddr || net.ParseIP(hostOf(share)) != nil {
		return share.Device
	}

	device, err := url.PathUnescape(share.Device)
	if err != nil {
		return share.Device
	}
	return device
}

// hostOf returns the host in the device of a share.
func hostOf(share launcher.Share) string {
	if share.IsNFS() {
		host, _, _ := strings.Cut(share.Device, ":/")
		return host
	}
	host, _, _ := strings.Cut(strings.TrimPrefix(share.Device, "//"), "/")
	return host
}

func (c *converter) checkShare(m mount, share launcher.Share) {
	hasDevice, example := strings.HasPrefix(share.Device, "//") && strings.Count(share.Device, "/") > 2, "//192.168.1.20/media"
	if share.IsNFS() {
		hasDevice, example = strings.Contains(share.Device, ":/"), ":/volume1/media"
	}

	switch {
	case renderer.HasPlaceholder(share.Host + share.Device):
		c.reject(m.key, "the address of volume %q has a secret, but plans show it. Move that value to `variables`", m.Source)
	case !hasDevice || hasControl(share.Device):
		c.reject(m.key, "the device of volume %q is %q. Write one such as %q", m.Source, share.Device, example)
	case !shareHost.MatchString(share.Host):
		c.reject(m.key, "volume %q needs the address of its NAS. Add one such as addr=192.168.1.20 to its o", m.Source)
	case !shareOwner.MatchString(share.Option("uid")) || !shareOwner.MatchString(share.Option("gid")):
		c.reject(m.key, "uid and gid of volume %q must be numbers", m.Source)
	}
}

func isShareAt(a renderer.App, at string) bool {
	return slices.ContainsFunc(a.Container.Options.Shares, func(share launcher.Share) bool { return share.Path == at })
}

// HiddenBy returns a mount that the share at a path would hide, because it comes after it; empty for none. Files and other shares come after it.
func HiddenBy(a renderer.App, top string) string {
	for _, at := range slices.Sorted(slices.Values(mountPaths(a))) {
		if isShareAt(a, top) && strings.HasPrefix(at, top+"/") && !isShareAt(a, path.Clean(at)) {
			return at
		}
	}
	return ""
}

func (c *converter) checkBelowShares() {
	for _, share := range c.App.Container.Options.Shares {
		if at := HiddenBy(c.App, share.Path); at != "" {
			c.reject("volumes", "the share at %s would hide the mount at %s. Mount one of the two elsewhere. "+
				"Or mount the share on the server, and write its absolute path", share.Path, at)
		}
	}
}
