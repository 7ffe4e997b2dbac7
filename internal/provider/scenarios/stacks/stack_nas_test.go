package stacks_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

const smbOptions = `{type: cifs, device: //nas/media, o: "user=home,pass=${PASSWORD},uid=1000"}`

func TestPasswordOfAShareIsOnlyOnTheServer(t *testing.T) {
	t.Parallel()
	n := NewNotes(t)
	config := n.WithShare(smbOptions)
	n.MustApply(config)
	n.MustBeSettled(config)

	web, _ := n.Incus.Instance("shop-web")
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
	if settings, _ := launcher.Parse(web.Config[launcher.Key]); len(settings.Shares) != 1 || strings.Contains(n.State.String()+string(n.Private), "reboot") {
		t.Errorf("the launcher waits for %v, and the state is %s", settings.Shares, n.State)
	}

	Says(t, n.Apply(With(With(config, "secrets_wo", Values{"PASSWORD": "a,remount"}), "secrets_wo_version", 2)), "Change refused", "has a comma")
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
		n := NewNotes(t)
		Says(t, n.Plan(n.WithShare(options)).Diagnostics, "Invalid Compose project", why)
	}

	n := NewNotes(t)
	Says(t, n.Plan(n.WithShare(smbOptions, "./config:/config", "./config:/data/config")).Diagnostics, "Invalid Compose project", "would hide the mount")
	Says(t, n.Plan(n.WithShare(smbOptions, `ports: ["8000:80"]`, "scale: 2", ", ./config:/config, ./accounts.db:/accounts.db]", "]")).Diagnostics,
		"Invalid Compose project", "share_safe")
}

func TestShareAndVolumeDoNotSwapWithoutAWord(t *testing.T) {
	t.Parallel()
	const nfs = `{type: nfs, device: ":/media", o: addr=nas}`
	n := RunningNotes(t)
	n.WithShare(nfs)
	c := n.Plan(n.Config)
	Mentions(t, c.Diagnostics, "/data becomes the share nas:/media", `"raw.idmap"`)
	n.MustNot("apply", n.CarryOut(c))

	n.Appends("shop-web", "/data/rows", "row")
	n.Edit("data:/data", "fresh:/data", "{data: ,", "{fresh: ,")
	Says(t, n.Plan(n.Config).Diagnostics, "Change refused", "/data would be empty, but has the data of the share nas:/media")
}
