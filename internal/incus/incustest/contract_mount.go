package incustest

import (
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file contains the contract tests (see RunContract) for mounting custom volumes.

// pluggedVolume checks that Incus refuses to hot-plug a volume into a running container if the volume is attached to another container that has never
// started. A new container can still start with that volume.
func (c *contract) pluggedVolume() {
	volume := c.volume()
	c.instance(c.with(volume))
	second := c.running()

	post := incus.InstancesPost{InstancePut: c.get(second).Put()}
	c.with(volume)(&post)
	err := c.done(c.Client.UpdateInstance(c.ctx, second, post.InstancePut, ""))
	if !strings.Contains(fmt.Sprint(err), "Idmaps of container and storage volume are not identical") {
		c.Errorf("a running container gets the unused volume of another one: %v", err)
	}

	c.set(c.instance(c.with(volume)), "start")
}

// volumeBelowMapped checks that a volume with ID mapping is mounted after an ordinary volume below its path, and so hides it. It also checks that StatFS
// works on a volume.
func (c *contract) volumeBelowMapped() {
	outer := c.volume(func(v *incus.StorageVolume) { v.Config[incus.ShiftedKey] = "true" })
	name := c.instance(c.with(c.volume()), func(post *incus.InstancesPost) {
		post.Devices["data"]["path"] = "/outer/inner"
		post.Devices["outer"] = map[string]string{"type": "disk", "pool": c.Pool, "source": outer, "path": "/outer"}
	})
	c.set(name, "start")
	table, err := c.Client.ReadInstanceFiles(c.ctx, name, mountTable)
	c.must(err)

	parents := map[string]string{} // the ID of the parent mount, keyed by mount point
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		parents[fields[4]] = fields[1]
	}
	same(c, "the volume is mounted", parents["/outer/inner"] != "", true)
	same(c, "the parent of the hidden volume", parents["/outer/inner"], parents["/outer"])

	inside, err := c.Client.OpenInstanceFiles(c.ctx, name)
	c.must(err)
	defer inside.Close()
	space, err := inside.StatFS("/outer")
	c.must(err)
	same(c, "the volume has free space", space.FreeSpace() > 0, true)
}
