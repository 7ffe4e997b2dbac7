package updates_test

import (
	"context"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestNoEditGivesAPathAnEmptyVolume(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		before, writer, after, path string
		needsInstance               bool
	}{
		"fewer replicas":        {before: TwoReplicas, writer: "shop-web-0", after: "web 1", path: "/data"},
		"data of the last one":  {before: TwoReplicas, writer: "shop-web-1", after: "web 1", path: "/data", needsInstance: true},
		"more replicas":         {before: "web 1", writer: "shop-web", after: TwoReplicas, path: "/data"},
		"replicas to named":     {before: TwoReplicas, writer: "shop-web-0", after: "web 1 volumes: ['named:/data']", path: "/data"},
		"named to replicas":     {before: "web 1 volumes: ['named:/data']", writer: "shop-web", after: TwoReplicas, path: "/data"},
		"a renamed service":     {before: "web 1", writer: "shop-web", after: "site 1", path: "/data"},
		"renamed replicas":      {before: TwoReplicas, writer: "shop-web-0", after: "site 1 deploy: {replicas: 2}", path: "/data"},
		"a renamed volume":      {before: "web 1 volumes: ['named:/data']", writer: "shop-web", after: "web 1 volumes: ['other:/data']", path: "/data"},
		"both renamed":          {before: "web 1 volumes: ['named:/data']", writer: "shop-web", after: "site 1 volumes: ['other:/data']", path: "/data"},
		"named to anonymous":    {before: "web 1 volumes: ['named:/data']", writer: "shop-web", after: "web 1", path: "/data"},
		"anonymous to named":    {before: "web 1", writer: "shop-web", after: "web 1 volumes: ['named:/data']", path: "/data"},
		"another path":          {before: "web 1 volumes: ['named:/data']", writer: "shop-web", after: "web 1 volumes: ['named:/new']", path: "/data"},
		"a moved VOLUME":        {before: "web 1", writer: "shop-web", after: "web 2-moved", path: "/data", needsInstance: true},
		"a VOLUME that is gone": {before: "web 1", writer: "shop-web", after: "web 2-dropped", path: "/data", needsInstance: true},
		"a VOLUME beside the mount": {
			before: "web 1 volumes: ['named:/data']", writer: "shop-web", after: "web 2-moved volumes: ['named:/data']", path: "/srv/data", needsInstance: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := NewKeeping(t)
			s.Keeps(one.before)
			s.MustApply(s.Config)
			s.Appends(one.writer, "/data/rows", "row")

			s.Keeps(one.after)
			Says(t, s.Apply(s.Config), "Change refused", one.path+" would be empty", "/rows in volume shop-", "start_empty")
			if one.before == TwoReplicas { // start_empty leaves the data of both replicas behind
				Says(t, s.Plan(s.Config).Diagnostics, "Change refused", "shop-web-0-web-data", "shop-web-1-web-data")
			}
			if !one.needsInstance {
				s.MustNot("destroy", s.Destroy())
				s.TestResource = s.Stack()
				Says(t, s.Apply(s.Config), "Change refused", one.path+" would be empty")
			}

			config := With(s.Config, "overrides", Values{strings.Fields(one.after)[0]: Values{"start_empty": []any{one.path}}})
			s.MustApply(config)
			s.MustBeSettled(config)
		})
	}
}

var copyAdvice = regexp.MustCompile("volume copy default/(\\S+) default/(\\S+) --volume-only` and `incus storage volume set default \\S+ ([^`]+)`")

func TestAdviceKeepsTheDataWhenTheReplicasChange(t *testing.T) {
	t.Parallel()
	for _, one := range [][4]string{{TwoReplicas, "shop-web-0", "web 1", "shop-web"}, {"web 1", "shop-web", TwoReplicas, "shop-web"}} {
		s := NewKeeping(t)
		s.Keeps(one[0])
		s.MustApply(s.Config)
		s.Appends(one[1], "/data/rows", "row")
		s.Keeps(one[2])
		advice := copyAdvice.FindStringSubmatch(Texts(s.Plan(s.Config).Diagnostics))
		if advice == nil {
			t.Fatalf("no commands in:\n%s", Texts(s.Plan(s.Config).Diagnostics))
		}

		copied := incus.StorageVolume{Name: advice[2], Config: s.Volume(advice[1]).Config}
		for _, pair := range strings.Fields(advice[3]) {
			key, value, _ := strings.Cut(pair, "=")
			copied.Config[key] = value
		}
		from := incus.StorageVolumeSource{Pool: incustest.DefaultPool, Name: advice[1], VolumeOnly: true}
		op, err := s.Incus.Client(t).CopyStoragePoolVolume(t.Context(), incustest.DefaultPool, from, copied)
		s.Must(err)
		s.Must(op.Wait(t.Context()))

		s.AppliesWith(s.Config, "Data is not copied to the volume", advice[2])
		s.Sees(s.Incus.Names()[len(s.Incus.Names())-strings.Count(one[2], "replicas")-1], "/data/rows", "row")
		s.MustBeSettled(s.Config)
	}
}

func TestInterruptedUpdateKeepsTheVolumeOfAnAddedReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewKeeping(t)
		s.Configure(Values{"lock_timeout": "2m"})
		s.Keeps(TwoReplicas)
		s.MustApply(s.Config)
		s.Keeps("web 1 deploy: {replicas: 3}")
		s.KilledAtFirst("/shop-web-2/exec", With(s.Config, "overrides", Values{"web": Values{"health": Values{"exec": Values{"command": []any{"healthy"}}}}}))
		s.Appends("shop-web-2", "/data/rows", "row")

		s.Keeps(TwoReplicas)
		s.MustNot("refresh", s.Refresh())
		s.AppliesWith(s.Config, "Volumes kept", "shop-web-2-web-data")
		if got := s.Incus.VolumeFiles(incustest.DefaultPool, "shop-web-2-web-data")["/rows"]; got != "row" {
			t.Errorf("the volume of the replica has %q", got)
		}
	})
}

func TestServiceOfAnInterruptedCreationCanBeRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewKeeping(t)
		s.Configure(Values{"lock_timeout": "2m"})
		s.Keeps("gone 1 deploy: {replicas: 2}, healthcheck: {test: [CMD, healthy]}")
		s.KilledAtFirst("/shop-gone-0/exec", s.Config)

		s.Keeps("web 2-dropped")
		s.MustApply(s.Config)
		if names := strings.Join(s.Incus.Names(), " "); strings.Contains(names, "shop-gone") {
			t.Errorf("the server has %s", names)
		}
		s.MustBeSettled(s.Config)
	})
}

func TestEditsThatKeepTheDataOrNameIt(t *testing.T) {
	t.Parallel()
	for _, one := range []struct{ before, writer, after, reader, file, warning string }{
		{TwoReplicas, "shop-web-0", "web 1 deploy: {replicas: 3}", "shop-web-0", "/data/rows", ""},
		{"web 1 deploy: {replicas: 3}", "shop-web-0", TwoReplicas, "shop-web-0", "/data/rows", "shop-web-2-web-data"},
		{"web 1", "shop-web", "site 1 volumes: ['former:/data']", "shop-site", "/data/rows", ""},
		{"web 1", "shop-web", "web 2-moved volumes: ['former:/srv/data']", "shop-web", "/srv/data/rows", ""},
		{"web 2-dropped volumes: ['named:/data']", "shop-web", "web 2-dropped volumes: ['named:/new']", "shop-web", "/new/rows", "Data changes its path"},
	} {
		s := NewKeeping(t)
		s.Keeps(one.before)
		s.MustApply(s.Config)
		s.Appends(one.writer, "/data/rows", "row")
		s.Keeps(one.after)
		if one.warning != "" {
			Warns(t, s.Plan(s.Config).Diagnostics, one.warning)
		}
		s.MustApply(s.Config)
		s.Sees(one.reader, one.file, "row")
	}
}

func TestNoEditGivesAPathOfAnAppAnEmptyVolume(t *testing.T) {
	t.Parallel()
	data := Values{"path": "/data"}
	for name, one := range map[string]struct{ before, after Values }{
		"another key":            {Values{"data": data}, Values{"new": data}},
		"without existing":       {Values{"data": Values{"path": "/data", "existing": "outside"}}, Values{"data": data}},
		"a volume below":         {Values{"data": data}, Values{"data": data, "new": Values{"path": "/data/sub"}}},
		"a parent":               {Values{"data": Values{"path": "/data/sub"}}, Values{"new": data}},
		"a volume below is gone": {Values{"data": data, "old": Values{"path": "/data/sub"}}, Values{"data": data}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := NewWorld(t, incustest.WithExtensions("custom_volume_sftp"))
			w.Must(w.Incus.Client(t).CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: "outside"}))
			r, after := w.App(), Keeper(Allowed, Values{"volumes": one.after})
			r.MustApply(Keeper(Allowed, Values{"volumes": one.before}))
			w.Appends("web", "/data/sub/rows", "row")
			Says(t, r.Apply(after), "Change refused", "empty volume", "its data is in volume")

			if name != "without existing" { // the provider writes nothing on that volume
				w.MustNot("destroy", r.Destroy())
				Says(t, w.App().Apply(after), "Change refused", "empty volume", "its data is in volume")
			}
		})
	}
}

func TestRemovedVolumeOfAnAppIsNamed(t *testing.T) {
	t.Parallel()
	r := NewWorld(t).App()
	data := Values{"path": "/data"}
	volumes := Values{"data": data, "old": Values{"path": "/old"}, "tmp": Values{"path": "/scratch", "retain": false}}
	r.MustApply(Keeper(Allowed, Values{"volumes": volumes}))

	planned := r.Plan(Keeper(Allowed, Values{"volumes": Values{"data": data}})).Diagnostics
	Warns(t, planned, "Volumes kept", "volume web-0-old is no longer mounted. It is kept with its data")
	Warns(t, planned, "Volumes kept", "volume web-0-tmp is no longer mounted. It had retain = false")
}

func TestMountFollowsTheLinksThatTheImageHas(t *testing.T) {
	t.Parallel()
	const keys = "web 1 tmpfs: [/var/run/tmp], volumes: ['named:/var/run/app', '/srv/modules:/lib/modules:ro', '/srv/sockets:/var/run/sockets']"
	for name, one := range map[string]struct {
		links map[string]string
		paths []string
	}{
		"none":  {nil, []string{"/var/run/app", "/var/run/tmp", "/var/run/sockets", "/lib/modules"}},
		"usual": {map[string]string{"/var/run": "/run", "/lib": "usr/lib"}, []string{"/run/app", "/run/tmp", "/run/sockets", "/usr/lib/modules"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := NewKeeping(t)
			s.LinkInImages(one.links)
			s.Keeps(keys)
			s.MustApply(s.Config)
			s.HasDisksAt("shop-web", one.paths...)
			s.MustBeSettled(s.Config)
			s.Appends("shop-web", one.paths[0]+"/rows", "row")

			for _, more := range []string{", mem_limit: 1g", ", environment: {MODE: b}"} {
				s.Keeps(keys + more)
				s.MustApply(s.Config)
				s.HasDisksAt("shop-web", one.paths...)
				s.Sees("shop-web", one.paths[0]+"/rows", "row")
			}
		})
	}
}

func TestMountThroughVarRunTakesThePlaceOfTheVolumeOfTheImage(t *testing.T) {
	t.Parallel()
	s := NewKeeping(t)
	s.Incus.AddContainerImage(FollowedServer, "keeper:3", app.ImageConfig{Command: []string{"keeper"}, Volumes: []string{"/var/run/app"}})
	s.Keeps("web 3 volumes: ['named:/var/run/app']")
	s.MustApply(s.Config)
	s.Appends("shop-web", "/var/run/app/rows", "row")
	if got := s.Incus.VolumeFiles(incustest.DefaultPool, "shop-named")["/rows"]; got != "row" {
		t.Errorf("the named volume has %q", got)
	}
	s.MustBeSettled(s.Config)
}

func TestVolumeOfAnAppFollowsTheLinksOfItsImage(t *testing.T) {
	t.Parallel()
	w := NewStackWorld(t)
	w.LinkInImages(map[string]string{"/lib": "usr/lib"})
	r := w.App()
	config := Keeper(Values{"image": "registry.example.net/web:1.0.0", "volumes": Values{"data": Values{"path": "/lib/data"}}})
	r.MustApply(config)
	w.HasDisksAt("web", "/usr/lib/data")
	r.MustBeSettled(config)
}

func TestImageThatIsDeletedDuringACreationIsDownloadedAgain(t *testing.T) {
	t.Parallel()
	creates := func(r incustest.Request) bool {
		return incustest.To(http.MethodPost, "/1.0/instances")(r) && strings.Contains(string(r.Body), `"name":"shop-web"`)
	}
	for name, fault := range map[string]func(s *Shop, fingerprint string){
		"the request": func(s *Shop, _ string) { s.Incus.FailNth(1, creates, http.StatusNotFound, "Image not found") },
		"the operation": func(s *Shop, _ string) {
			s.Incus.FailOperation(1, creates, "Failed creating instance from image: Image not found")
		},
		"right after the download": func(s *Shop, fingerprint string) {
			var pulled atomic.Bool
			afterPull := func(r incustest.Request) bool {
				pulled.CompareAndSwap(false, incustest.To(http.MethodPost, "/1.0/images")(r))
				return pulled.Load() && r.Path == "/1.0/images/"+fingerprint
			}
			s.Incus.Meanwhile(1, afterPull, func(context.Context) bool {
				s.Incus.RemoveImage(fingerprint)
				return true
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := NewKeeping(t)
			fingerprint, _ := s.Incus.AddContainerImage(FollowedServer, "keeper:3", app.ImageConfig{Command: []string{"keeper"}})
			s.Keeps("web 3")
			fault(s, fingerprint)
			s.MustApply(s.Config)
			s.Has("shop-web")
		})
	}
}

func TestRestorePointShowsItsTimeItsVersionsAndItsReason(t *testing.T) {
	t.Parallel()
	n := RunningNotes(t)
	n.MustApply(n.Set("TAG", "1.1.0"))
	n.MustApply(n.Set("TAG", "1.1.0", "MODE", "b"))
	failed := KeptPoint(t, n.Apply(n.Set("TAG", "2.0.0-bad")))
	for name, want := range map[string]string{
		"shop-g0": "before an update: db 1.0.0, web 1.0.0 (then 1.1.0)",
		"shop-g1": "before a change that kept the images: db 1.0.0, web 1.1.0",
		failed:    "before the rollback of a failed update: db 1.0.0, web 2.0.0-bad",
	} {
		got := At(n.State, "restore_point_details."+name)
		if !regexp.MustCompile(`^20\d\d-\d\d-\d\d \d\d:\d\d:\d\d UTC, ` + regexp.QuoteMeta(want) + "$").MatchString(got) {
			t.Errorf("%s is %q, want a time and %q", name, got, want)
		}
	}
	Says(t, n.Apply(With(n.Config, "restore_point", "shop-g9")), "Change refused", "shop-g0 (20", "web 1.0.0 (then 1.1.0)")
}
