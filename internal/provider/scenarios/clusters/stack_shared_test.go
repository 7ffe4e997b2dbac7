package clusters_test

import (
	"context"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

const uploadFile = `services:
  web:
    image: registry.example.net/web:${TAG:-1.0.0}
    healthcheck: {test: [CMD, healthy]}
    volumes: [uploads:/data]
    deploy: {replicas: 3, update_config: {order: start-first}}
volumes: {uploads: }
`

const sharedShop = "/mnt/shared/default/shop"

// storage is a NAS as a toolbox sees it. It has the paths of its folders and files below the exports, and true for a file.
type storage struct {
	mu      sync.Mutex
	entries map[string]bool
}

func (n *storage) add(name string, isFile bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.entries[name] = isFile
}

// below returns the entries in a folder, by their relative paths.
func (n *storage) below(folder string) map[string]bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	found := map[string]bool{}
	for name, isFile := range n.entries {
		if app.PathIsWithin(name, folder) {
			found[strings.TrimPrefix(name, folder)] = isFile
		}
	}
	return found
}

// put replaces a folder with the result of below.
func (n *storage) put(folder string, entries map[string]bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.entries, func(name string, _ bool) bool { return app.PathIsWithin(name, folder) })
	for name, isFile := range entries {
		n.entries[folder+name] = isFile
	}
}

func (n *storage) useTool(tool, folder string) string {
	found := n.below(folder)
	switch {
	case tool == launcher.Missing && len(found) == 0, tool == launcher.Empty && !slices.Contains(slices.Collect(maps.Values(found)), true):
		return tool
	case tool == launcher.Mkdir, tool == launcher.Provide, tool == launcher.Mark:
		n.add(folder, false)
	case tool == launcher.Rmdir:
		n.put(folder, nil)
	case tool == launcher.Marks:
		maps.DeleteFunc(found, func(name string, _ bool) bool { return !strings.HasPrefix(name, "/"+launcher.MarkPrefix) })
		return strings.ReplaceAll(strings.Join(slices.Sorted(maps.Keys(found)), "\n"), "/", "")
	}
	return ""
}

// newUploads returns a stack with shared storage, in which its own writes don't appear.
func newUploads(t *testing.T, options ...incustest.Option) (*Shop, *storage) {
	t.Helper()
	s := NewSwarm(t, options...)
	s.Write("compose.yaml", uploadFile)
	s.Config["shared_storage"] = Values{"path": "/mnt/shared"}
	s.Config["volumes"] = uploads()

	nas := &storage{entries: map[string]bool{}}
	exec := s.Incus.OnExec
	s.Incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Command[0] != launcher.Toolbox {
			return exec(ctx, c)
		}
		tools, _ := s.Incus.Instance(c.Instance)
		disk, folder, _ := strings.Cut(c.Command[2][1:], "/")
		return incus.ExecResult{Stdout: []byte(nas.useTool(c.Command[1], path.Join(tools.Devices[disk]["source"], folder)))}, nil
	}
	return s, nas
}

// uploads returns the argument volumes, with pairs of further settings.
func uploads(more ...string) Values {
	settings := Values{"share_safe": "each upload has its own name"}
	for pair := range slices.Chunk(more, 2) {
		settings[pair[0]] = pair[1]
	}
	return Values{"uploads": settings}
}

func TestSharedFolderSaysWhoseDataItHas(t *testing.T) {
	t.Parallel()
	const folder, elsewhere = sharedShop + "/uploads", "/mnt/new/default/shop/uploads"
	s, nas := newUploads(t, HomeCluster...)
	// refuses returns the configuration with the line that the refusal proposes.
	refuses := func(config Values, why string) Values {
		t.Helper()
		before := nas.below("/mnt")
		said := s.Apply(config)
		Says(t, said, "Change refused", why, "Nothing was changed")
		if after := nas.below("/mnt"); !maps.Equal(after, before) {
			t.Errorf("the refusal has changed the storage from %v to %v", before, after)
		}
		if line := regexp.MustCompile(`accept_data = "([\w-]+)`).FindStringSubmatch(Texts(said)); line != nil {
			return With(config, "volumes", uploads("accept_data", line[1]))
		}
		return With(config, "overrides", Values{"web": Values{"start_empty": []any{"/data"}}})
	}

	nas.put(folder, map[string]bool{"/a": true, "/" + launcher.MarkPrefix + "other-1": false})
	s.MustApply(refuses(s.Config, "has the mark of another volume"))
	s.MustApply(s.Tag("1.1.0"))
	own := nas.below(folder)

	t.Log("the mark is deleted")
	nas.put(folder, map[string]bool{"/a": true})
	Mentions(t, s.Apply(With(s.Tag("1.1.0"), "on_failure", "keep")), "The next update will fail")
	refuses(s.Tag("1.0.0"), "has lost the mark")
	nas.put(folder, own)

	t.Log("the folder is emptied while the stack is stopped, and before a replacement")
	s.MustApply(With(s.Tag("1.1.0"), "running", false))
	nas.put(folder, map[string]bool{"": false})
	refuses(s.Tag("1.1.0"), "is missing or empty")
	nas.put(folder, own)
	s.MustApply(s.Tag("1.1.0"))
	s.MustNot("replace", s.Replace(s.Tag("1.1.0")))

	t.Log("the data moves to another key, which then changes back")
	media := With(s.Tag("1.1.0"), "volumes", Values{"media": uploads()["uploads"]})
	nas.put(sharedShop+"/media", own)
	s.Write("compose.yaml", strings.ReplaceAll(uploadFile, "uploads", "media"))
	s.MustApply(media)
	s.Write("compose.yaml", uploadFile)
	refuses(s.Config, "has earlier data")
	nas.put(folder, nas.below(sharedShop+"/media"))
	s.MustApply(s.Config)
	own = nas.below(folder)

	t.Log("the data moves to another export, and the export changes back")
	nas.put(elsewhere, own)
	s.MustApply(With(s.Config, "shared_storage", Values{"path": "/mnt/new"}))
	refuses(s.Config, "has earlier data")
	nas.put(folder, map[string]bool{"/a": true}) // as 5d182c05 has left it
	refuses(s.Config, "has earlier data")
	nas.put(folder, nas.below(elsewhere))
	s.MustApply(s.Config)

	t.Log("the volume gets another key, and keeps its name")
	renamed := strings.NewReplacer("uploads:/", "media:/", "{uploads: }", "{media: {name: shop_uploads}}").Replace(uploadFile)
	s.Write("compose.yaml", renamed)
	s.AppliesWith(With(s.Config, "volumes", Values{"media": uploads()["uploads"]}), "media: "+folder)
	s.Write("compose.yaml", strings.NewReplacer("media:/data", "media:/data, uploads:/new", "{media: ", "{uploads: {name: other}, media: ").Replace(renamed))
	both := With(s.Config, "volumes", Values{"media": uploads()["uploads"], "uploads": uploads()["uploads"]})
	Says(t, s.Plan(both).Diagnostics, "Change refused", "would both be the folder "+folder)
	s.Write("compose.yaml", uploadFile)

	t.Log("after a destroy, the NAS lacks its disk")
	Mentions(t, s.Destroy(), folder+" in shared storage was kept")
	Mentions(t, s.Plan(s.Config).Diagnostics, "the new stack starts on "+folder)
	nas.put(folder, map[string]bool{"": false})
	Mentions(t, s.Apply(refuses(s.Config, `is missing or empty. Mount the storage`)), "Volume starts empty")
	s.MustApply(s.Tag("1.1.0"))

	t.Log("a new cluster knows only the name of the volume")
	s, nas = newUploads(t, HomeCluster...)
	nas.put(folder, map[string]bool{"/a": true})
	s.Write("compose.yaml", renamed)
	media = With(s.Config, "volumes", Values{"media": uploads()["uploads"]})
	refuses(media, "its name stands for "+folder)
	nas.put(folder, nil)
	nas.put(sharedShop+"/media", map[string]bool{"/a": true})
	s.MustApply(media)
}

func TestNoChangeOfSharedStorageStartsOnEmptyData(t *testing.T) {
	t.Parallel()
	s, _ := newUploads(t, HomeCluster...)
	s.AppliesWith(s.Config, "Storage of the volumes", "no rollback restores", "uploads: "+sharedShop+"/uploads (no constraint pins web)")
	s.Runs("shop-web-0@m1 shop-web-1@m2 shop-web-2@m3")
	s.MustBeSettled(s.Config)
	s.Appends("shop-web-0", "/data/rows", "row")
	Mentions(t, s.Plan(s.Tag("1.1.0")).Diagnostics, "replaced while the stack serves")
	Says(t, s.Replace(With(s.Config, "name", "store")), "Change refused", sharedShop+", which has the old name")

	local := With(s.Config, "volumes", uploads("local", "locks"))
	refusesAll := func() {
		for _, config := range []Values{local, With(s.Config, "shared_storage", nil), With(s.Config, "node", "m2")} {
			Says(t, s.Plan(config).Diagnostics, "Change refused", "/data would be empty", `import_from = "`+sharedShop+`/uploads"`)
		}
		Says(t, s.Apply(With(s.Config, "shared_storage", Values{"nfs": "nas:/"})), "Change refused", "nas:/default/shop/uploads has no files")

		s.Write("compose.yaml", strings.NewReplacer("uploads", "media", "  web:", "  app:", "replicas: 3", "replicas: 1").Replace(uploadFile))
		Says(t, s.Plan(With(s.Config, "volumes", nil)).Diagnostics, "Change refused", "would keep the volume media in shared storage", `"media" = { local =`)
		Says(t, s.Apply(With(s.Config, "volumes", Values{"media": Values{"shared": "plain files"}})), "Change refused", sharedShop+"/media has no files")
		s.Write("compose.yaml", uploadFile)
	}
	refusesAll()
	s.MustNot("destroy", s.Destroy())
	refusesAll()

	s.MustApply(With(local, "overrides", Values{"web": Values{"start_empty": []any{"/data"}}}))
	s.Runs("shop-web-0@m1 shop-web-1@m1 shop-web-2@m1")
	s.Appends("shop-web-0", "/data/rows", "row")
	Says(t, s.Plan(s.Config).Diagnostics, "Change refused", "would get the earlier data of "+sharedShop, `volumes = { "uploads" = { local = "…" } }`)
	s.MustApply(local)

	ctx, server := t.Context(), s.Incus.Client(t).UseTarget("m1")
	have, etag, err := server.GetStoragePoolVolume(ctx, incustest.DefaultPool, "shop-uploads")
	s.Must(err)
	delete(have.Config, "user.homelab-ops.left-shared")
	s.Must(server.UpdateStoragePoolVolume(ctx, incustest.DefaultPool, have.Name, incus.StorageVolumePut{Config: have.Config}, etag))
	Says(t, s.Apply(s.Config), "Change refused", "has the data of volume shop-uploads now, but")
}

func TestSharedVolumesAreInTheBackup(t *testing.T) {
	t.Parallel()
	s, _ := newUploads(t, HomeCluster...)
	o := s.RunningOffsite(backuptest.NewRepository())
	s.MustApply(BackedUp(s.Config, "exclude", []any{"uploads/thumbs"}))
	o.Agents.Append(sharedShop+"/uploads/a", "photo")
	o.Agents.Append(sharedShop+"/uploads/thumbs/a", "small")
	s.Must(o.Agents.RunNow(t.Context(), TheAgent+"-m3", "shop"))

	s, _ = newUploads(t, HomeCluster...)
	o = s.RunningOffsite(o.Repository)
	config := BackedUp(s.Config, "restore", "latest")
	Says(t, s.Apply(With(config, "node", "m1")), "Change refused", "has volume uploads in shared storage")
	config = With(config, "shared_storage", Values{"path": "/mnt/new"})
	s.Write("compose.yaml", strings.ReplaceAll(uploadFile, "uploads", "media"))
	Says(t, s.Apply(With(config, "volumes", Values{"media": uploads()["uploads"]})), "Change refused", "lacks media, which would start empty")
	s.Write("compose.yaml", uploadFile)
	s.MustApply(config)
	if got := o.Agents.Folder("/mnt/new/default/shop"); !maps.Equal(got, map[string]string{"/uploads/a": "photo"}) {
		t.Errorf("the new storage has %q", got)
	}
}

func TestPlanOfSharedStorage(t *testing.T) {
	t.Parallel()
	s, _ := newUploads(t)
	Mentions(t, s.Plan(s.Config).Diagnostics, "all volumes are local, because the server is no cluster")
	for _, bad := range []Values{{}, {"nfs": "nas:/a", "path": "/a"}, {"nfs": "nas"}, {"nfs": "nas;x:/a"}, {"nfs": "nas:/a\nb"}, {"path": "a"}, {"path": "/"}} {
		Says(t, s.Plan(With(s.Config, "shared_storage", bad)).Diagnostics, "Invalid shared storage")
	}

	s, _ = newUploads(t, HomeCluster...)
	unsafe := With(s.Config, "volumes", nil)
	Says(t, s.Plan(unsafe).Diagnostics, "Invalid Compose project", "share_safe")

	s.Write("compose.yaml", strings.NewReplacer("[uploads:/data]", "[uploads:/data, db:/db]", "{uploads: }", "{uploads: , db: }").Replace(uploadFile))
	Says(t, s.Plan(s.Config).Diagnostics, "Invalid Compose project", "would write to the volume db", `volumes = { "db" = { share_safe`)
	Mentions(t, s.Plan(With(unsafe, "overrides", Values{"web": Values{"share_safe": "yes"}})).Diagnostics, "write to db, uploads")

	s.Write("compose.yaml", strings.Replace(uploadFile, "replicas: 3", "mode: global", 1))
	Says(t, s.Plan(unsafe).Diagnostics, "Change refused", "would write to the volume uploads", "share_safe")
	s.MustNot("plan", s.Plan(s.Config).Diagnostics)
	s.Write("compose.yaml", strings.Replace(uploadFile, "    deploy", "    tmpfs: [/data/tmp]\n    deploy", 1))
	Says(t, s.Plan(With(s.Config, "shared_storage", Values{"nfs": "nas:/a"})).Diagnostics, "Change refused", "would hide the mount at /data/tmp")
}

func TestRenamedStackRefusesAFolderWithOtherFiles(t *testing.T) {
	t.Parallel()
	s, nas := newUploads(t, HomeCluster...)
	s.MustApply(s.Config)
	nas.add(sharedShop+"/uploads/own", true)
	s.MustNot("destroy", s.Destroy())

	const folder = "/mnt/shared/default/store/uploads"
	renamed := With(With(s.Config, "name", "store"), "renamed_from", "shop")
	nas.put(folder, map[string]bool{"/foreign": true})
	refused := s.Apply(renamed)
	Says(t, refused, "Change refused", "its data is in "+sharedShop+"/uploads, but the stack now uses "+folder)
	Omits(t, refused, "accept_data", "has the data of")

	nas.put(folder, nas.below(sharedShop+"/uploads"))
	s.MustApply(renamed)
}

// The release 025ea623 gave ./café the folder that ./caf gets.
func TestSecondFolderOutsideASCIIDoesNotEmptyTheFirst(t *testing.T) {
	t.Parallel()
	s, nas := newUploads(t, HomeCluster...)
	mounting := func(mounts string, folders ...string) Values {
		s.Write("compose.yaml", strings.Replace(uploadFile, "uploads:/data", mounts, 1))
		volumes := Values{}
		for _, folder := range folders {
			volumes[folder] = uploads()["uploads"]
		}
		return With(s.Config, "volumes", volumes)
	}
	s.MustApply(mounting("./caf:/data", "./caf"))
	nas.add(sharedShop+"/dir-caf/photo", true)

	s.MustApply(mounting("./café:/data", "./café"))
	both := mounting("./café:/data, ./cafè:/more", "./café", "./cafè")
	s.MustApply(both)
	s.MustBeSettled(both)
	if got := s.LaunchOf(s.InstanceOf("web")).SharedVolumes; got[0].Folder != sharedShop+"/dir-caf" || got[1].Folder == got[0].Folder {
		t.Errorf("web mounts %+v", got)
	}
}
