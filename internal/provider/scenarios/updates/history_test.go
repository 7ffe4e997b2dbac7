package updates_test

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// heirs runs a test for a stack, an App and an instance that run the build 1.0.0 of a tag on a volume.
func heirs(t *testing.T, follows bool, test func(*testing.T, *Tracker)) {
	t.Helper()
	for _, kind := range []string{StackType, AppType, MachineType} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			if kind != StackType {
				test(t, NewTracker(t, kind, WithData, Values{"follow_tag": follows}))
				return
			}
			f := followingStack(t, "healthcheck: {test: [CMD, healthy]}", "volumes: [/data]") // the data belongs to another service
			f.Config["follow_tags"] = follows
			f.Push("1.0.0")
			f.MustApply(f.Config)
			test(t, f)
		})
	}
}

func TestNewWorkloadStartsNoHeldMajorVersionOnKeptData(t *testing.T) {
	t.Parallel()
	for _, follows := range []bool{true, false} {
		heirs(t, follows, func(t *testing.T, f *Tracker) {
			f.Push("2.0.0")
			f.StartOver()
			f.AppliesWith(f.Config, "Update held back", "starts as 1.0.0", "another major version than 1.0.0")
			f.RunsVersion("1.0.0")
			f.Stays()

			f.StartOver()
			f.Accept("2")
			f.AppliesWithout(f.Config, "held back")
			f.RunsVersion(map[bool]string{true: "2.0.0", false: "2"}[follows])
			f.Stays()
			if f.PointOf("1.0.0") == "" {
				t.Error("no restore point has the data of 1.0.0")
			}
		})
	}
}

// killedCreations runs a test for each kind of service whose creation was killed after the build 1.0.0 had started on its data.
func killedCreations(t *testing.T, test func(*testing.T, *Tracker)) {
	t.Helper()
	stackWith := func(volume string) func(*testing.T) *Tracker {
		return func(t *testing.T) *Tracker {
			return followingStack(t, "healthcheck: {test: [CMD, healthy]}, volumes: ["+volume+"]", "")
		}
	}
	for name, setUp := range map[string]func(*testing.T) *Tracker{
		"a stack with a volume": stackWith("/data"),
		"a stack with a folder": stackWith(`"/srv/web:/data"`),
		"a new service": func(t *testing.T) *Tracker {
			s := NewShop(t)
			s.Write("compose.yaml", `services: {other: {image: "registry.example.net/web:1.0.0", restart: always}}`)
			f := &Tracker{TestResource: s.TestResource, Config: With(s.Config, "follow_tags", true)}
			f.MustApply(f.Config)
			s.Must(s.Incus.Client(t).CreateStoragePoolVolume(t.Context(), "default", incus.StorageVolume{Name: "outside"}))
			s.Write("compose.yaml", fmt.Sprintf(followingFile, "healthcheck: {test: [CMD, healthy]}, volumes: [/data]", ""))
			return f
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := setUp(t)
				f.Push("1.0.0")
				started := false
				f.Incus.OnStart = func(i incus.Instance) error {
					started = started || i.Config[app.KeyFirstImage] == "registry.example.net/web:latest"
					return nil
				}

				state, private := f.State, f.Private
				f.Incus.Kill(1, func(incustest.Request) bool { return started }, true)
				f.Apply(f.Config)
				f.Incus.Revive()
				f.State, f.Private = state, private
				f.Configure(Values{"lock_timeout": "2m"})
				if !state.IsNull() {
					f.MustNot("refresh", f.Refresh())
				}
				test(t, f)
			})
		})
	}
}

func TestKilledCreationHoldsBackAMajorVersion(t *testing.T) {
	t.Parallel()
	killedCreations(t, func(_ *testing.T, f *Tracker) {
		f.Push("2.0.0")
		f.AppliesWith(f.Config, "Update held back", "starts as 1.0.0")
		f.RunsVersion("1.0.0")
	})
}

func TestKilledCreationTakesAMinorVersion(t *testing.T) {
	t.Parallel()
	killedCreations(t, func(_ *testing.T, f *Tracker) {
		f.Push("1.1.0")
		f.AppliesWithout(f.Config, "held back")
		f.RunsVersion("1.1.0")
	})
}

func TestDataKnowsTheBuildOfAKilledCreationAfterItsCandidateIsGone(t *testing.T) {
	t.Parallel()
	killedCreations(t, func(t *testing.T, f *Tracker) {
		f.Push("1.1.0")
		f.Incus.OnStart = func(incus.Instance) error { return errors.New("broken") }
		if !HasError(f.Apply(f.Config)) {
			t.Fatal("the broken build has started")
		}
		f.Incus.OnStart = nil
		f.LoseAllButData()

		f.Push("2.0.0")
		f.AppliesWith(f.Config, "Update held back", "starts as 1.0.0")
		f.RunsVersion("1.0.0")
	})
}

func TestAnotherBuildOnKeptDataHasARestorePointToReturnTo(t *testing.T) {
	t.Parallel()
	heirs(t, false, func(t *testing.T, f *Tracker) {
		writer := f.Incus.Names()[0]
		f.Appends(writer, "/data/rows", "old")
		f.StartOver()
		f.MustApply(f.Config)
		if point := f.PointOf("1.0.0"); point != "" {
			t.Errorf("the same build has taken restore point %s", point)
		}

		f.Push("1.1.0")
		f.StartOver()
		f.MustApply(f.Config)
		f.RunsVersion("1.1.0")
		f.Appends(writer, "/data/rows", " converted")
		f.MustApply(With(f.Config, "restore_point", f.PointOf("1.0.0")))
		f.RunsVersion("1.0.0")
		f.Sees(writer, "/data/rows", "old")

		f.Push("2.0.0")
		f.StartOver()
		f.AppliesWith(f.Config, "Update held back", "starts as 1.0.0")
	})
}

func TestNewWorkloadStartsNoBuildThatWasRolledBack(t *testing.T) {
	t.Parallel()
	heirs(t, true, func(t *testing.T, f *Tracker) {
		f.Push("1.1.0-bad")
		Says(t, f.CarryOut(f.Nightly()), "Rolled back", BadVersion)
		f.StartOver()
		f.AppliesWith(f.Config, "Update held back", "Apply again to update")
		f.RunsVersion("1.0.0")

		f.Push("1.2.0")
		f.Update()
		f.RunsVersion("1.2.0")
	})
}

func TestVolumesKnowTheirBuildAfterStateAndInstancesAreLost(t *testing.T) {
	t.Parallel()
	heirs(t, true, func(_ *testing.T, f *Tracker) {
		f.Push("1.1.0")
		f.Update()
		f.Push("2.0.0")
		f.LoseAllButData()
		f.MustApply(f.Config)
		f.RunsVersion("1.1.0")
	})
}

func TestDestroyGivesTheVolumesOfAnEarlierReleaseTheirHistory(t *testing.T) {
	t.Parallel()
	heirs(t, true, func(t *testing.T, f *Tracker) {
		client := f.Incus.Client(t)
		i, _ := f.Incus.Instance(f.Incus.Names()[0])
		for _, device := range i.Devices {
			if device["path"] == "/data" {
				put := f.Volume(device["source"]).Put()
				delete(put.Config, app.KeyHistory)
				f.Must(client.UpdateStoragePoolVolume(t.Context(), incustest.DefaultPool, device["source"], put, ""))
			}
		}
		f.Push("2.0.0")
		f.StartOver()
		f.MustApply(f.Config)
		f.RunsVersion("1.0.0")
	})
}

func TestDataOutsideTheVolumesOfAStackKeepsItsBuild(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{`volumes: ["/srv/appdata:/config"]`: "1.0.0", "": "2.0.0"} {
		f := followingStack(t, keys, "")
		f.Push("1.0.0")
		f.MustApply(f.Config)
		f.Push("2.0.0")
		f.StartOver()
		f.MustApply(f.Config)
		f.RunsVersion(want)

		f.Push("3.0.0")
		f.LoseAllButData()
		f.MustApply(f.Config)
		if keys != "" {
			f.RunsVersion("1.0.0")
			continue
		}
		f.RunsVersion("3.0.0")
		if left := strings.Join(f.Incus.Profiles(lease.DefaultProject), " "); strings.Contains(left, "history") {
			t.Errorf("a stack without data has a history: %s", left)
		}
	}
}

func TestFolderFromAProfileKeepsTheBuildOfAStack(t *testing.T) {
	t.Parallel()
	f := followingStack(t, "", "")
	folder := map[string]string{"type": "disk", "source": "/srv/appdata", "path": "/data"}
	f.Must(f.Incus.Client(t).CreateProfile(t.Context(), incus.Profile{Name: "data", Devices: map[string]map[string]string{"data": folder}}))
	f.Config["profiles"] = []any{"default", "data"}
	f.Push("1.0.0")
	f.MustApply(f.Config)

	f.Push("2.0.0")
	f.StartOver()
	f.AppliesWith(f.Config, "Update held back", "starts as 1.0.0")
}

func TestFolderOfAnAppKeepsItsBuild(t *testing.T) {
	t.Parallel()
	folder := Values{
		"devices": Values{"data": Values{"type": "disk", "source": "/srv/appdata", "path": "/data"}}, "rollout": Values{"allow_downtime": true},
	}
	for _, kind := range []string{AppType, MachineType} {
		f := NewTracker(t, kind, folder)
		f.Push("1.1.0")
		f.Update()
		f.Push("2.0.0")
		f.LoseAllButData()
		f.AppliesWith(f.Config, "Update held back", "starts as 1.1.0")

		f.StartOver()
		f.Accept("2")
		f.AppliesWithout(f.Config, "held back")
		f.RunsVersion("2.0.0")
	}
}

func TestServiceThatComesBackKeepsTheBuildOfItsData(t *testing.T) {
	t.Parallel()
	f := followingStack(t, "volumes: [/data]", "")
	f.Push("1.0.0")
	f.MustApply(f.Config)
	f.MustApply(With(f.Config, "overrides", Values{"web": Values{"skip": true}}))
	f.Push("2.0.0")
	f.Configure(Values{})
	f.AppliesWith(f.Config, "Update held back", "starts as 1.0.0")
	f.RunsVersion("1.0.0")
}

func TestReplicaThatComesBackToAnotherBuildHasARestorePoint(t *testing.T) {
	t.Parallel()
	f := NewTracker(t, AppType, WithData, Values{"replicas": 2})
	f.Config["replicas"] = 1
	f.Update()
	f.Push("1.1.0")
	f.Update()
	f.Config["replicas"] = 2
	f.Update()
	all, err := f.Incus.Client(t).GetStoragePoolVolumeSnapshots(t.Context(), incustest.DefaultPool, "web-1-data")
	if err != nil || len(all) != 1 || !strings.Contains(all[0].Description, `"version":"1.0.0"`) {
		t.Errorf("the volume of the second replica has the snapshots %v (%v)", all, err)
	}
}

func TestDatabaseThatHasReturnedKnowsItsMajorVersion(t *testing.T) {
	t.Parallel()
	f := followingStack(t, "volumes: [/data]", "")
	push := func(version string) string {
		_, digest := f.Incus.AddContainerImage(FollowedServer, "web:latest", app.ImageConfig{Env: map[string]string{"MARIADB_VERSION": version}})
		return digest
	}
	old := push("11.4.5")
	f.MustApply(f.Config)
	push("11.8.2")
	f.Accept("11.8")
	f.Update()
	delete(f.Config, "overrides")
	f.MustApply(With(f.Config, "restore_point", "shop-g0"))

	f.StartOver()
	f.AppliesWith(f.Config, "Update held back", "the data is from 11.4.5")
	f.Expect("services.web.digest", old)
}

func TestKeptVolumeDoesNotHideTheNewerBuildOfAFolder(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	f := &Tracker{TestResource: s.TestResource, Config: With(s.Config, "follow_tags", true)}
	const file = "services: {web: {image: \"registry.example.net/web:latest\", volumes: [%q]}}\nvolumes: {db: }"
	s.Write("compose.yaml", fmt.Sprintf(file, "db:/data"))
	f.Push("1.0.0")
	f.MustApply(f.Config)

	s.Write("compose.yaml", fmt.Sprintf(file, "/srv/db:/other"))
	f.Update()
	f.Push("1.1.0")
	f.Update()
	f.Push("2.0.0")
	f.StartOver()
	f.AppliesWith(f.Config, "Update held back", "starts as 1.1.0")

	s.Write("compose.yaml", fmt.Sprintf(file, "db:/data"))
	f.Push("1.2.0")
	f.Update()
	s.Write("compose.yaml", fmt.Sprintf(file, "/srv/db:/other"))
	f.Push("2.0.0")
	f.StartOver()
	f.AppliesWith(f.Config, "Update held back", "starts as 1.2.0")
}

func TestNewStackStartsNoOtherMajorVersionOnItsFolder(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	for _, major := range []string{"17", "18"} {
		env := map[string]string{"PGDATA": "/data", "PG_MAJOR": major}
		s.Incus.AddContainerImage(FollowedServer, "db:"+major, app.ImageConfig{Command: []string{"postgres"}, Env: env})
	}
	const file = "services: {db: {image: \"registry.example.net/db:%s\", volumes: [\"/srv/pg:/data\"]}}"
	s.Write("compose.yaml", fmt.Sprintf(file, "17"))
	s.MustApply(s.Config)
	s.MustNot("destroy", s.Destroy())

	s.Write("compose.yaml", fmt.Sprintf(file, "18"))
	refusal := s.Stack().Plan(s.Config).Diagnostics
	Says(t, refusal, "Change refused", "17", "incus profile delete")

	command := regexp.MustCompile("--project (\\S+) (\\S+)`").FindStringSubmatch(Texts(refusal))
	if command == nil {
		t.Fatal("it names no profile")
	}
	s.Must(s.Incus.Client(t).UseProject(command[1]).DeleteProfile(t.Context(), command[2]))
	s.Stack().MustApply(s.Config)
}

func TestRecoveryIsNotHeldToTheBuildOfAFolder(t *testing.T) {
	t.Parallel()
	folder := Values{"devices": Values{"more": Values{"type": "disk", "source": "/srv/appdata", "path": "/more"}}}
	heirs := map[string]*Tracker{
		AppType:   NewTracker(t, AppType, WithData, folder),
		StackType: followingStack(t, `volumes: [/data, "/srv/appdata:/more"]`, ""),
	}
	for kind, f := range heirs {
		f.Push("1.0.0")
		f.MustApply(f.Config)
		f.StartOver()
		for _, v := range f.Incus.Volumes() {
			f.Incus.RemoveVolume(incustest.DefaultPool, v.Name)
		}
		f.Push("2.0.0")

		Mentions(t, f.Plan(f.Config).Diagnostics, "Update held back")
		if said := Texts(f.Plan(BackedUp(f.Config, "restore", "latest")).Diagnostics); strings.Contains(said, "held back") {
			t.Errorf("%s: the plan says %s", kind, said)
		}
	}
}
