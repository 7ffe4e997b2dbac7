package provider_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

func TestPlanSaysWhenTheFileOfDockerFirstAppears(t *testing.T) {
	t.Parallel()
	const title = "Software may look for its data elsewhere"
	s := runningShop(t)
	web := counted(1, withData, values{"image": "registry.example.net/web:1.0.0"})
	r := s.app()
	r.mustApply(web)
	for instance, one := range map[string]struct {
		*testResource
		before, after values
	}{
		"shop-web": {s.testResource, s.config, s.tag("1.1.0")},
		"web":      {r, web, with(web, "image", "registry.example.net/web:1.1.0")},
	} {
		if _, _, there := s.incus.File(instance, "/.dockerenv"); !there {
			t.Errorf("%s lacks /.dockerenv", instance)
		}
		s.must(s.incus.Edit(instance, func(i *incus.Instance) { delete(i.Config, app.KeyDockerEnv) })) // as from an earlier release
		one.mustBeSettled(one.before)
		one.appliesWith(one.after, title, "successors of "+instance+" get")
		one.appliesWithout(one.before, title)
	}
}

func TestIncusRestartsAServiceWhoseLauncherAsksForIt(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	const file = `services:
  s6: {image: "registry.example.net/web:1.0.0", restart: on-failure, mem_limit: 1g}
  plain: {image: "registry.example.net/web:1.0.0", restart: on-failure}
`
	client := s.incus.Client(t)
	s.incus.OnStart = func(i incus.Instance) error {
		if i.Config[app.KeyService] != "s6" {
			return nil
		}
		return (&rollout.Engine{Incus: client, Clock: retry.SystemClock{}}).Instances().
			PushFile(t.Context(), i.Name, renderer.File{Path: launcher.Restartable, Content: "own init"})
	}
	asksTheLauncher := func(r incustest.Request) bool {
		return !r.Mutating() && strings.Contains(r.Path, "/shop-s6/") && r.Query.Get("path") == launcher.Restartable
	}
	for _, limit := range []string{"1g", "2g"} {
		s.write("compose.yaml", strings.Replace(file, "1g", limit, 1))
		s.incus.FailNth(1, asksTheLauncher, http.StatusInternalServerError, "connection reset by peer")
		s.mustApply(s.config)
		s.mustBeSettled(s.config)
		if own, plain := s.configOf("shop-s6")[renderer.RestartKey], s.configOf("shop-plain")[renderer.RestartKey]; own != "true" || plain != "false" {
			t.Errorf("%s is %q if the launcher asks, and %q if not", renderer.RestartKey, own, plain)
		}
	}
}

// workers returns a stack whose service has two replicas, and a VOLUME in its image.
func workers(t *testing.T, options ...incustest.Option) *shop {
	t.Helper()
	s := newShop(t, append(options, incustest.WithPool(incustest.DefaultPool, "btrfs"))...)
	s.incus.AddContainerImage(followedServer, "worker:1", app.ImageConfig{Command: []string{"work"}, Volumes: []string{"/queue"}})
	s.write("compose.yaml", `services: {worker: {image: "registry.example.net/worker:1", restart: always, scale: 2, environment: [TAG]}}`)
	return s
}

func TestPlanNamesTheVolumesOfARemovedReplicaOnce(t *testing.T) {
	t.Parallel()
	for _, deleted := range []string{"", "shop-worker-1", "shop-worker-0 shop-worker-1"} {
		s := workers(t)
		s.mustApply(s.config)
		for name := range strings.FieldsSeq(deleted) {
			s.incus.Remove(name)
		}
		s.mustNot("refresh", s.refresh())

		s.write("compose.yaml", `services: {worker: {image: "registry.example.net/worker:1", restart: always, scale: 1, environment: [TAG]}}`)
		s.appliesWith(s.config, "Volumes kept", "shop-worker-1-")
		s.appliesWithout(s.tag("1.1.0"), "Volumes kept")
	}
}

func TestNewStackFindsTheNodeWithTheVolumesOfItsReplicas(t *testing.T) {
	t.Parallel()
	s := workers(t, homeCluster...)
	s.mustApply(s.on("m2"))
	s.appends("shop-worker-1", "/queue/jobs", "a")
	s.mustNot("destroy", s.destroy())

	s.appliesWithout(s.config, "Data moves")
	s.sees("shop-worker-1", "/queue/jobs", "a")
}

func TestNewStackNamesTheVolumesThatItLeavesUnused(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.mustApply(s.config)
	s.mustNot("destroy", s.destroy())

	s.write("compose.yaml", `services: {web: {image: "registry.example.net/web:1.0.0", restart: always}}`)
	s.appliesWith(s.config, "Existing data is not used", "shop-db")
}

func TestStoppedStackStopsAReplicaThatStillRuns(t *testing.T) {
	t.Parallel()
	s := workers(t)
	stopped := with(s.config, "running", false)
	s.mustApply(stopped)
	s.must(s.incus.Edit("shop-worker-0", func(i *incus.Instance) { i.Status = incus.StatusRunning }))

	s.mustNot("refresh", s.refresh())
	if s.plan(stopped).empty(s.testResource) {
		t.Fatal("the plan is empty")
	}
	s.mustApply(stopped)
	s.mustBeSettled(stopped)
}

func TestVolumesOfReplicasAreBackedUpAndRestored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository, replicas := backuptest.NewRepository(), []string{"shop-worker-0", "shop-worker-1"}
		s := workers(t)
		o := s.runningOffsite(repository)
		s.appliesWithout(backedUp(s.config), "Not in the backup")
		for _, name := range replicas {
			s.appends(name, "/queue/jobs", name)
		}
		s.must(o.night())
		s.appends(replicas[1], "/queue/jobs", " too late")
		s.mustApply(with(backedUp(s.config), "restore_point", app.BackupPoint(repository.Snapshots()[0].ID[:8])))

		recovered := workers(t)
		recovered.runningOffsite(repository)
		recovered.mustApply(backedUp(recovered.config, "restore", "latest"))
		for _, name := range replicas {
			s.sees(name, "/queue/jobs", name)
			recovered.sees(name, "/queue/jobs", name)
		}
	})
}

func TestVolumesOfReplicasAreInARehearsal(t *testing.T) {
	t.Parallel()
	s := workers(t)
	s.config = with(s.config, "rollout", with(s.config["rollout"].(values), "rehearse", true))
	s.mustApply(s.tag("1"))
	for _, name := range []string{"shop-worker-0-worker-queue", "shop-worker-1-worker-queue"} {
		s.must(s.incus.SetVolumeContent("default", name, "jobs"))
	}
	rehearsed := make(chan string, 10)
	s.incus.OnStart = func(i incus.Instance) error {
		if strings.HasPrefix(i.Name, "sandbox-") {
			content, _ := s.incus.VolumeContent("default", i.Devices["worker-queue"]["source"])
			rehearsed <- content
		}
		return nil
	}
	s.mustApply(s.tag("2"))
	if len(rehearsed) != 2 || <-rehearsed+<-rehearsed != "jobsjobs" {
		t.Error("the rehearsal has not started both replicas with their data")
	}
	s.hasNoSandbox()
}
