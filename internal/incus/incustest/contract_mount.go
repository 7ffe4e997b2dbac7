package incustest

import (
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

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

func (c *contract) volumeBelowMapped() {
	outer := c.volume(func(v *incus.StorageVolume) { v.Config[incus.ShiftedKey] = "true" })
	name := c.instance(c.with(c.volume()), func(post *incus.InstancesPost) {
		post.Devices["data"]["path"] = "/outer/inner"
		post.Devices["outer"] = map[string]string{"type": "disk", "pool": c.Pool, "source": outer, "path": "/outer"}
	})
	c.set(name, "start")
	table, err := c.Client.ReadInstanceFiles(c.ctx, name, mountTable)
	c.must(err)

	parents := map[string]string{}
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
