package argument

import (
	"math"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file reads the arguments that correspond to Docker's container options: command, args, extra_hosts, tmpfs and shm_size.

// eachText calls visit for each known element of a list of strings. A null element is a validation error.
func (r *Reader) eachText(argument string, l types.List, visit func(at path.Path, text string)) {
	if l.IsUnknown() {
		r.MarkUnknown(argument)
	}
	for n, element := range l.Elements() {
		at := path.Root(argument).AtListIndex(n)
		switch text, _ := element.(types.String); {
		case text.IsUnknown():
			r.MarkUnknown(argument)
		case text.IsNull():
			r.Refuse(at, "Null value", "Element %d of %s is null. Set a value or remove it.", n+1, argument)
		default:
			visit(at, text.ValueString())
		}
	}
}

// Words reads the argument "command" or "args". It returns nil for null, and an empty slice for an empty list.
func (r *Reader) Words(argument string, l types.List) []string {
	for n, element := range l.Elements() {
		at := path.Root(argument).AtListIndex(n)
		switch text, _ := element.(types.String); {
		case strings.ContainsRune(text.ValueString(), 0):
			r.Refuse(at, "Invalid command", "Element %d of %s contains a NUL character, which no program can receive.", n+1, argument)
		case argument == "command" && n == 0 && IsSet(text) && text.ValueString() == "":
			r.Refuse(at, "Invalid command", "The first element of command is empty. Set it to the program.")
		case argument == "args" && text.IsNull(): // a null element of command stays allowed, because earlier releases accept it
			r.Refuse(at, "Null value", "Element %d of args is null. Set a value or remove it.", n+1)
		}
	}
	return r.List(argument, l)
}

var hostName = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9_.-]{0,252})$`)

// Hosts reads the argument "extra_hosts". Each entry is NAME:ADDRESS or NAME=ADDRESS, and the address may be in square brackets.
func (r *Reader) Hosts(l types.List) []renderer.Host {
	var all []renderer.Host
	r.eachText("extra_hosts", l, func(at path.Path, text string) {
		name, address, found := strings.Cut(text, "=")
		if !found {
			name, address, _ = strings.Cut(text, ":")
		}
		if strings.HasPrefix(address, "[") && strings.HasSuffix(address, "]") {
			address = address[1 : len(address)-1]
		}

		ip, err := netip.ParseAddr(address)
		isValidAddress := address == renderer.HostGateway || (err == nil && ip.Zone() == "")
		if !hostName.MatchString(name) || !isValidAddress {
			r.Refuse(at, "Invalid host", "%q is not a host name with an address. "+
				"Write \"nas:192.0.2.7\", \"nas:2001:db8::7\" or \"server:host-gateway\".", text)
			return
		}
		all = append(all, renderer.Host{Name: name, Address: address})
	})
	return all
}

// memorySize matches a size such as "1.5gib", and captures the number and the first letter of the unit.
var memorySize = regexp.MustCompile(`^([0-9]+(?:\.[0-9]+)?) ?(?:([kmgt])i?)?b?$`)

// parseMemory parses a size as Compose does: all units are powers of 1024. It returns 0 if the text is invalid.
func parseMemory(text string) int64 {
	match := memorySize.FindStringSubmatch(strings.ToLower(text))
	if match == nil {
		return 0
	}
	n, _ := strconv.ParseFloat(match[1], 64)
	exponent := slices.Index([]string{"", "k", "m", "g", "t"}, match[2])
	if n *= math.Pow(1024, float64(exponent)); n >= math.MaxInt64 {
		return 0
	}
	return int64(n)
}

var tmpfsOption = regexp.MustCompile(`^(mode=[0-7]{3,4}|[ug]id=[0-9]{1,9})$`)

// Tmpfs reads the arguments "tmpfs" and "shm_size" into a list of tmpfs mounts. It rejects a path at which the App already mounts a volume, a disk device
// or another tmpfs.
func (r *Reader) Tmpfs(l types.List, shm types.String, a renderer.App) []renderer.Tmpfs {
	mountedBy := map[string]string{} // for each path in use, what is mounted there, as the subject of an error message
	for _, v := range a.Volumes {
		mountedBy[v.Path] = "The volume " + v.Name
	}
	for name, device := range a.Devices {
		if device["type"] == "disk" {
			mountedBy[device["path"]] = "The device " + name
		}
	}

	var all []renderer.Tmpfs
	add := func(at path.Path, t renderer.Tmpfs, description string) {
		name := t.DeviceName()
		switch {
		case a.VM:
			r.Refuse(at, "Invalid tmpfs", "Incus can't mount a tmpfs in a virtual machine. Mount it with cloud-init instead.")
		case mountedBy[t.Path] != "":
			r.Refuse(at, "Invalid tmpfs", "%s already mounts %s. Remove one of the two.", mountedBy[t.Path], t.Path)
		case a.Devices[name] != nil || slices.ContainsFunc(a.Volumes, func(v renderer.Volume) bool { return v.Name == name }):
			r.Refuse(at, "Duplicate device", "The tmpfs at %s needs the device name %s. Rename the device or volume of that name.", t.Path, name)
		}
		mountedBy[t.Path], all = description, append(all, t)
	}

	if text := r.Text("shm_size", shm); IsSet(shm) {
		add(path.Root("shm_size"), renderer.Tmpfs{Path: renderer.SharedMemoryPath, Size: r.readMemorySize(path.Root("shm_size"), text)}, "shm_size")
	}
	r.eachText("tmpfs", l, func(at path.Path, text string) { add(at, r.parseTmpfs(at, text), "Another entry of tmpfs") })
	return all
}

// parseTmpfs parses an entry of the argument "tmpfs", which is "PATH" or "PATH:OPTION,OPTION".
func (r *Reader) parseTmpfs(at path.Path, text string) renderer.Tmpfs {
	folder, options, _ := strings.Cut(text, ":")
	t := renderer.Tmpfs{Path: strings.TrimSuffix(folder, "/"), Options: map[string]string{}}
	if err := renderer.CheckPath(t.Path); err != nil && t.Path != renderer.SharedMemoryPath {
		r.Refuse(at, "Invalid tmpfs", "%q is not valid: %s.", text, err)
	}

	for option := range strings.SplitSeq(options, ",") {
		switch name, value, _ := strings.Cut(option, "="); {
		case name == "size":
			t.Size = r.readMemorySize(at, value)
		case tmpfsOption.MatchString(option):
			t.Options[name] = value
		case !slices.Contains([]string{"", "rw", "exec"}, option): // these are accepted and ignored
			r.Refuse(at, "Invalid tmpfs", "Incus can't mount a tmpfs with the option %q. "+
				"Use only size, mode, uid and gid, as in \"/tmp:size=64m,mode=1777\".", option)
		}
	}
	return t
}

// readMemorySize is like parseMemory, but also records a validation error if the text is invalid.
func (r *Reader) readMemorySize(at path.Path, text string) int64 {
	size := parseMemory(text)
	if size == 0 {
		r.Refuse(at, "Invalid size", "%q is not a valid size. Use a size such as \"256m\" or \"1GiB\".", text)
	}
	return size
}
