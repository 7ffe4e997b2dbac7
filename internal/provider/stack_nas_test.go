package provider_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

const smbOptions = `{type: cifs, device: //nas/media, o: "user=home,pass=${PASSWORD},uid=1000"}`

// withShare makes the volume data of the service web a share.
func (n *notes) withShare(options string, more ...string) values {
	n.edit(append(more, "{data: ,", "{data: {driver_opts: "+options+"},")...)
	return with(with(n.config, "secrets_wo", values{"PASSWORD": "pass word$(reboot)'"}), "secrets_wo_version", 1)
}

func TestPasswordOfAShareIsOnlyOnTheServer(t *testing.T) {
	t.Parallel()
	n := newNotes(t)
	config := n.withShare(smbOptions)
	n.mustApply(config)
	n.mustBeSettled(config)

	web, _ := n.incus.Instance("shop-web")
	if !strings.Contains(web.Config["raw.lxc"], ",username=home,password=pass word$(reboot)',") {
		t.Errorf("raw.lxc is %q", web.Config["raw.lxc"])
	}
	for key, value := range web.Config {
		for line := range strings.Lines(value) {
			if strings.Contains(line, "reboot") != strings.HasPrefix(line, "#share\tcifs\tnas\t//nas/media\t/data\t1000\t0\t") {
				t.Errorf("%s has %q", key, line)
			}
		}
	}
	if settings, _ := launcher.Parse(web.Config[launcher.Key]); len(settings.Shares) != 1 || strings.Contains(n.state.String()+string(n.private), "reboot") {
		t.Errorf("the launcher waits for %v, and the state is %s", settings.Shares, n.state)
	}

	says(t, n.apply(with(with(config, "secrets_wo", values{"PASSWORD": "a,remount"}), "secrets_wo_version", 2)), "Change refused", "has a comma")
}

func TestBadShareIsRefusedInThePlan(t *testing.T) {
	t.Parallel()
	for options, why := range map[string]string{
		`{type: nfs, device: ":/media"}`:                             "needs the address of its NAS",
		`{type: nfs, device: media, o: addr=nas}`:                    `such as ":/volume1/media"`,
		`{type: nfs, device: ":/media", o: "addr=nas;reboot"}`:       "needs the address of its NAS",
		`{type: cifs, device: //nas/media, o: credentials=/etc/smb}`: "password=${NAME}",
		`{type: cifs, device: //nas/media, o: "X-mount.mkdir"}`:      "an invalid option",
		`{type: cifs, device: //nas/media, o: uid=root}`:             "must be numbers",
		`{type: cifs, device: "//${PASSWORD}/media"}`:                "has a secret",
		`{type: ext4, device: /dev/sdb}`:                             "other than those for NFS and SMB",
	} {
		n := newNotes(t)
		says(t, n.plan(n.withShare(options)).diagnostics, "Invalid Compose project", why)
	}

	n := newNotes(t)
	says(t, n.plan(n.withShare(smbOptions, "./config:/config", "./config:/data/config")).diagnostics, "Invalid Compose project", "would hide the mount")
	says(t, n.plan(n.withShare(smbOptions, `ports: ["8000:80"]`, "scale: 2", ", ./config:/config, ./accounts.db:/accounts.db]", "]")).diagnostics,
		"Invalid Compose project", "share_safe")
}

func TestShareAndVolumeDoNotSwapWithoutAWord(t *testing.T) {
	t.Parallel()
	const nfs = `{type: nfs, device: ":/media", o: addr=nas}`
	n := runningNotes(t)
	n.withShare(nfs)
	c := n.plan(n.config)
	mentions(t, c.diagnostics, "/data becomes the share nas:/media", "a rollback doesn't restore the share nas:/media", `"raw.idmap"`)
	n.mustNot("apply", n.carryOut(c))

	n.appends("shop-web", "/data/rows", "row")
	n.edit("data:/data", "fresh:/data", "{data: ,", "{fresh: ,")
	says(t, n.plan(n.config).diagnostics, "Change refused", "/data would be empty, but has the data of the share nas:/media")
}
