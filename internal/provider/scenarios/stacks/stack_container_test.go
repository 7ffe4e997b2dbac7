package stacks_test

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
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestPlanSaysWhenTheFileOfDockerFirstAppears(t *testing.T) {
	t.Parallel()
	const title = "Software may look for its data elsewhere"
	s := RunningShop(t)
	web := Counted(1, WithData, Values{"image": "registry.example.net/web:1.0.0"})
	r := s.App()
	r.MustApply(web)
	for instance, one := range map[string]struct {
		*TestResource
		before, after Values
	}{
		"shop-web": {s.TestResource, s.Config, s.Tag("1.1.0")},
		"web":      {r, web, With(web, "image", "registry.example.net/web:1.1.0")},
	} {
		if _, _, there := s.Incus.File(instance, "/.dockerenv"); !there {
			t.Errorf("%s lacks /.dockerenv", instance)
		}
		s.Must(s.Incus.Edit(instance, func(i *incus.Instance) { delete(i.Config, app.KeyDockerEnv) })) // as from an earlier release
		one.MustBeSettled(one.before)
		one.AppliesWith(one.after, title, "successors of "+instance+" get")
		one.AppliesWithout(one.before, title)
	}
}

func TestIncusRestartsAServiceWhoseLauncherAsksForIt(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	const file = `services:
  s6: {image: "registry.example.net/web:1.0.0", restart: on-failure, mem_limit: 1g}
  plain: {image: "registry.example.net/web:1.0.0", restart: on-failure}
`
	client := s.Incus.Client(t)
	s.Incus.OnStart = func(i incus.Instance) error {
		if i.Config[app.KeyService] != "s6" {
			return nil
		}
		return (&rollout.Engine{Incus: client, Clock: retry.SystemClock{}}).Instances().
			PushFile(t.Context(), i.Name, renderer.File{Path: launcher.RestartableFile, Content: "own init"})
	}
	asksTheLauncher := func(r incustest.Request) bool {
		return !r.Mutating() && strings.Contains(r.Path, "/shop-s6/") && r.Query.Get("path") == launcher.RestartableFile
	}
	for _, limit := range []string{"1g", "2g"} {
		s.Write("compose.yaml", strings.Replace(file, "1g", limit, 1))
		s.Incus.FailNth(1, asksTheLauncher, http.StatusInternalServerError, "connection reset by peer")
		s.MustApply(s.Config)
		s.MustBeSettled(s.Config)
		if own, plain := s.ConfigOf("shop-s6")[renderer.RestartKey], s.ConfigOf("shop-plain")[renderer.RestartKey]; own != "true" || plain != "false" {
			t.Errorf("%s is %q if the launcher asks, and %q if not", renderer.RestartKey, own, plain)
		}
	}
}

// workers returns a stack whose service has two replicas, and a VOLUME in its image.
func workers(t *testing.T, options ...incustest.Option) *Shop {
	t.Helper()
	s := NewShop(t, append(options, incustest.WithPool(incustest.DefaultPool, "btrfs"))...)
	s.Incus.AddContainerImage(FollowedServer, "worker:1", app.ImageConfig{Command: []string{"work"}, Volumes: []string{"/queue"}})
	s.Write("compose.yaml", `services: {worker: {image: "registry.example.net/worker:1", restart: always, scale: 2, environment: [TAG]}}`)
	return s
}

func TestPlanNamesTheVolumesOfARemovedReplicaOnce(t *testing.T) {
	t.Parallel()
	for _, deleted := range []string{"", "shop-worker-1", "shop-worker-0 shop-worker-1"} {
		s := workers(t)
		s.MustApply(s.Config)
		for name := range strings.FieldsSeq(deleted) {
			s.Incus.Remove(name)
		}
		s.MustNot("refresh", s.Refresh())

		s.Write("compose.yaml", `services: {worker: {image: "registry.example.net/worker:1", restart: always, scale: 1, environment: [TAG]}}`)
		s.AppliesWith(s.Config, "Volumes kept", "shop-worker-1-")
		s.AppliesWithout(s.Tag("1.1.0"), "Volumes kept")
	}
}

func TestNewStackFindsTheNodeWithTheVolumesOfItsReplicas(t *testing.T) {
	t.Parallel()
	s := workers(t, HomeCluster...)
	s.MustApply(s.On("m2"))
	s.Appends("shop-worker-1", "/queue/jobs", "a")
	s.MustNot("destroy", s.Destroy())

	s.AppliesWithout(s.Config, "Data moves")
	s.Sees("shop-worker-1", "/queue/jobs", "a")
}

func TestNewStackNamesTheVolumesThatItLeavesUnused(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.MustApply(s.Config)
	s.MustNot("destroy", s.Destroy())

	s.Write("compose.yaml", `services: {web: {image: "registry.example.net/web:1.0.0", restart: always}}`)
	s.AppliesWith(s.Config, "Existing data is not used", "shop-db")
}

func TestStoppedStackStopsAReplicaThatStillRuns(t *testing.T) {
	t.Parallel()
	s := workers(t)
	stopped := With(s.Config, "running", false)
	s.MustApply(stopped)
	s.Must(s.Incus.Edit("shop-worker-0", func(i *incus.Instance) { i.Status = incus.StatusRunning }))

	s.MustNot("refresh", s.Refresh())
	if s.Plan(stopped).Empty(s.TestResource) {
		t.Fatal("the plan is empty")
	}
	s.MustApply(stopped)
	s.MustBeSettled(stopped)
}

func TestVolumesOfReplicasAreBackedUpAndRestored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository, replicas := backuptest.NewRepository(), []string{"shop-worker-0", "shop-worker-1"}
		s := workers(t)
		o := s.RunningOffsite(repository)
		s.AppliesWithout(BackedUp(s.Config), "Not in the backup")
		for _, name := range replicas {
			s.Appends(name, "/queue/jobs", name)
		}
		s.Must(o.Night())
		s.Appends(replicas[1], "/queue/jobs", " too late")
		s.MustApply(With(BackedUp(s.Config), "restore_point", app.BackupPoint(repository.Snapshots()[0].ID[:8])))

		recovered := workers(t)
		recovered.RunningOffsite(repository)
		recovered.MustApply(BackedUp(recovered.Config, "restore", "latest"))
		for _, name := range replicas {
			s.Sees(name, "/queue/jobs", name)
			recovered.Sees(name, "/queue/jobs", name)
		}
	})
}

func TestVolumesOfReplicasAreInARehearsal(t *testing.T) {
	t.Parallel()
	s := workers(t)
	s.Config = With(s.Config, "rollout", With(s.Config["rollout"].(Values), "rehearse", true))
	s.MustApply(s.Tag("1"))
	for _, name := range []string{"shop-worker-0-worker-queue", "shop-worker-1-worker-queue"} {
		s.Must(s.Incus.SetVolumeContent("default", name, "jobs"))
	}
	rehearsed := make(chan string, 10)
	s.Incus.OnStart = func(i incus.Instance) error {
		if strings.HasPrefix(i.Name, "sandbox-") {
			content, _ := s.Incus.VolumeContent("default", i.Devices["worker-queue"]["source"])
			rehearsed <- content
		}
		return nil
	}
	s.MustApply(s.Tag("2"))
	if len(rehearsed) != 2 || <-rehearsed+<-rehearsed != "jobsjobs" {
		t.Error("the rehearsal has not started both replicas with their data")
	}
	s.HasNoSandbox()
}
