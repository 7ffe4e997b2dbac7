package provider_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func discarding(paths ...any) Values {
	return Values{"rollout": Values{"allow_downtime": true, "discard": paths}}
}

func TestUpdateDeletesNoDataInAVolumeOfTheImage(t *testing.T) {
	t.Parallel()
	const data = "/var/lib/db"
	for name, c := range map[string]struct {
		written   string
		change    Values
		isRefused bool
	}{
		"nothing was written":    {"", Values{}, false},
		"written elsewhere":      {"/var/log/db", Values{}, false},
		"no volume":              {data + "/rows", Values{}, true},
		"a volume below":         {data + "/rows", storing(data + "/base"), true},
		"a similar path":         {data + "/rows", storing("/var/lib/d"), true},
		"a volume":               {data + "/rows", storing(data), false},
		"a volume above":         {data + "/rows", storing("/var/lib"), false},
		"given up":               {data + "/rows", discarding(data), false},
		"its parent is given up": {data + "/rows", discarding("/var/lib/"), false},
		"another is given up":    {data + "/rows", discarding("/var/log"), true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newContainerWorld(t, incustest.WithExtensions("instance_oci", "instance_oci_entrypoint", "custom_volume_sftp"))
			w.Incus.AddContainerImage(WorkRegistry, "db:17", app.ImageConfig{Volumes: []string{data}})
			image, r := Values{"image": "work:db:17", "replicas": 1}, w.App()
			r.MustApply(containerApp(image))
			if c.written != "" {
				w.Appends(w.Incus.Names()[0], c.written, "one")
			}

			update := containerApp(image, Values{"environment": Values{"A": "1"}}, c.change, Values{"type": "generic-stateless"})
			if c.isRefused {
				Says(t, r.Plan(update).Diagnostics, "Change refused", "has data in "+data, c.written, `discard = ["`+data+`"]`)
				return
			}
			r.MustApply(update)
			if c.change["volumes"] != nil {
				w.Sees(w.Incus.Names()[0], c.written, "one")
			}
		})
	}
}

func TestDataInAVolumeFolderThatTheNewImageDropsIsKept(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, incustest.WithExtensions("instance_oci", "instance_oci_entrypoint", "custom_volume_sftp"))
	w.Incus.AddContainerImage(WorkRegistry, "db:17", app.ImageConfig{Volumes: []string{"/old"}})
	w.Incus.AddContainerImage(WorkRegistry, "db:17.1", app.ImageConfig{Volumes: []string{"/new"}})
	r := w.App()
	r.MustApply(containerApp(Values{"image": "work:db:17", "replicas": 1}))
	w.Appends(w.Incus.Names()[0], "/old/rows", "one")
	update := Values{"image": "work:db:17.1", "replicas": 1}
	Says(t, r.Plan(containerApp(update)).Diagnostics, "Change refused", "has data in /old")
	r.MustApply(containerApp(update, storing("/old"), Values{"type": "generic-stateless"}))
	w.Sees(w.Incus.Names()[0], "/old/rows", "one")
}

func TestImportedInstanceKeepsItsRootDiskAfterAnUpdateInPlace(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.CreateUnmanaged(unmanaged(incus.InstancePut{}))
	r, limited := w.Machine(), Values{"limits": Values{"memory": "1GiB"}}
	w.MustNot("import", r.ImportBy("nas", nil))
	r.MustApply(Nas(limited))

	for _, change := range []Values{{"config": Values{"security.nesting": "true"}}, {"image": "web/1.1.0"}, {"type": "virtual-machine"}} {
		Says(t, r.Plan(Nas(limited, change)).Diagnostics, "Change refused", "was imported", "delete its root disk", `discard = ["/"]`)
	}
	r.MustApply(Nas(limited, Values{"image": "web/1.1.0"}, discarding("/")))
}

func TestUpdateDeletesNoRootDiskOfAnOperatingSystem(t *testing.T) {
	t.Parallel()
	const container = "work:db:17"
	newImage := Values{"image": "web/1.1.0"}
	for name, c := range map[string]struct {
		before, change Values
		isRefused      bool
	}{
		"a new image":                {nil, newImage, true},
		"a setting":                  {nil, Values{"config": Values{"security.nesting": "true"}}, true},
		"a new volume":               {nil, WithData, true},
		"another name":               {nil, Values{"name": "other"}, true},
		"another type":               {nil, Values{"type": "virtual-machine"}, true},
		"a folder is given up":       {discarding("/var"), newImage, true},
		"the disk is given up":       {discarding("/"), newImage, false},
		"given up in the same apply": {nil, With(discarding("/"), "name", "other"), false},
		"a change in place":          {nil, Values{"limits": Values{"memory": "1GiB"}}, false},
		"a container image":          {Values{"image": container}, Values{"environment": Values{"A": "1"}}, false},
		"a container image, renamed": {Values{"image": container}, Values{"name": "other"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newContainerWorld(t, incustest.WithExtensions("instance_oci", "instance_oci_entrypoint", "custom_volume_sftp"))
			w.Incus.AddContainerImage(WorkRegistry, "db:17", app.ImageConfig{})
			w.Incus.AddImage("web/1.0.0", "1.0.0")
			w.Incus.AddImage("web/1.1.0", "1.1.0")
			r := w.Machine()
			r.MustApply(Nas(c.before))
			w.RestartWithWork()

			said := r.Plan(Nas(c.before, c.change)).Diagnostics
			if c.isRefused {
				Says(t, said, "Change refused", "runs a whole operating system", "delete its root disk", `discard = ["/"]`)
				w.MustNot("destroy", r.Destroy())
				return
			}
			w.MustNot("plan", said)
		})
	}
}

func TestUpdateDeletesNoVolumeThatTheClusterDoesNotReplicate(t *testing.T) {
	t.Parallel()
	types, err := renderer.NewRegistry(quorumType{})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		second    Values
		discard   []any
		isRefused bool
	}{
		"dumps":                  {Values{"path": "/dumps"}, nil, true},
		"retain = false":         {Values{"path": "/dumps", "retain": false}, nil, true},
		"only the root disk":     {Values{"path": "/dumps"}, []any{"/"}, true},
		"given up":               {Values{"path": "/dumps"}, []any{"/dumps"}, false},
		"shared":                 {Values{"path": "/dumps", "shared": true, "share_safe": "one file each"}, nil, false},
		"inside the data folder": {Values{"path": "/var/lib/etcd/wal"}, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := NewWorldOf(t, types)
			w.Configure(Values{})
			w.Incus.AddImage("kv/3.5.16", "")
			r := w.App()
			config := func(conf string) Values {
				v := With(quorum("kv/3.5.16", conf), "volumes", Values{"data": Values{"path": "/var/lib"}, "second": c.second})
				return With(v, "rollout", Values{"discard": c.discard})
			}
			r.MustApply(config("1"))
			said := Texts(r.Plan(config("2")).Diagnostics)
			if isRefused := strings.Contains(said, `the cluster doesn't replicate volume "second"`); isRefused != c.isRefused {
				t.Errorf("the plan says: %s", said)
			}
		})
	}
}

func TestFolderOfASystemContainerMovesToItsNewVolumeOrTheUpdateIsRefused(t *testing.T) {
	t.Parallel()
	const file = "/srv/rows"
	current, volume := incustest.WithExtensions("custom_volume_sftp"), Values{"path": "/srv"}
	for name, c := range map[string]struct {
		server    incustest.Option
		volume    Values
		written   string
		discard   []any
		isRefused bool
		wants     string
	}{
		"a new volume":        {server: current, volume: volume, written: file, wants: "one"},
		"an existing volume":  {server: current, volume: With(volume, "existing", "other"), written: file, isRefused: true},
		"Incus 6.0":           {server: incustest.WithExtensions(), volume: volume, written: file, isRefused: true},
		"Incus 6.0, no files": {server: incustest.WithExtensions(), volume: volume, written: "/root/notes"},
		"Incus 6.0, given up": {server: incustest.WithExtensions(), volume: volume, written: file, discard: []any{"/srv"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := NewWorld(t, c.server)
			w.Must(w.Incus.Client(t).CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: "other", Type: "custom"}))
			r := w.Machine()
			r.MustApply(Nas())
			w.Appends("nas", c.written, "one")

			update := Nas(Values{"volumes": Values{"data": c.volume}}, discarding(append(c.discard, "/")...))
			if c.isRefused {
				Says(t, r.Plan(update).Diagnostics, "Change refused", "has files in /srv, such as "+file, `discard = ["/", "/srv"]`)
				return
			}
			r.MustApply(update)
			w.Sees("nas", file, c.wants)
		})
	}
}
