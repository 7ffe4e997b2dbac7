package provider_test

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
)

// heirs runs a test for a stack, an App and an instance that run the build 1.0.0 of a tag on a volume.
func heirs(t *testing.T, follows bool, test func(*testing.T, *tracker)) {
	t.Helper()
	for _, kind := range []string{stackType, appType, machineType} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			if kind != stackType {
				test(t, newTracker(t, kind, withData, values{"follow_tag": follows}))
				return
			}
			f := followingStack(t, "healthcheck: {test: [CMD, healthy]}", "volumes: [/data]") // the data belongs to another service
			f.config["follow_tags"] = follows
			f.push("1.0.0")
			f.mustApply(f.config)
			test(t, f)
		})
	}
}

// startOver destroys the workload. Neither the state nor the provider's process knows of it afterwards.
func (f *tracker) startOver() {
	f.t.Helper()
	f.mustNot("destroy", f.destroy())
	f.private, f.identity = nil, nil
	f.configure(values{})
}

// loseAllButData deletes the instances by hand, and forgets the state.
func (f *tracker) loseAllButData() {
	f.t.Helper()
	for _, name := range f.incus.Names() {
		f.incus.Remove(name)
	}
	f.testResource = map[string]*testResource{stackType: f.stack(), appType: f.app(), machineType: f.machine()}[f.kind]
	f.configure(values{})
}

// follower returns the instance with the followed tag.
func (f *tracker) follower() string {
	return f.incus.Names()[len(f.incus.Names())-1]
}

func (f *tracker) runsVersion(want string) {
	f.t.Helper()
	if i, _ := f.incus.Instance(f.follower()); i.Config[app.KeyVersion] != want {
		f.t.Errorf("%s runs version %q, want %q", i.Name, i.Config[app.KeyVersion], want)
	}
}

func (f *tracker) accept(version string) {
	if f.kind == stackType {
		f.config["overrides"] = values{"web": values{"version": version}}
	} else {
		f.config["version"] = version
	}
}

// pointOf returns the restore point that has the data of a version; empty for none.
func (f *tracker) pointOf(version string) string {
	f.t.Helper()
	client := f.incus.Client(f.t)
	all, err := client.GetAllStoragePoolVolumeSnapshots(f.t.Context(), incustest.DefaultPool)
	f.must(err)
	for _, one := range all {
		before, _, _ := strings.Cut(one.Description, `"next"`)
		if strings.Contains(before, `"version":"`+version+`","image":"registry.example.net/web:latest"`) {
			return one.Name[strings.LastIndex(one.Name, "/")+1:]
		}
	}
	return ""
}

func TestNewWorkloadStartsNoHeldMajorVersionOnKeptData(t *testing.T) {
	t.Parallel()
	for _, follows := range []bool{true, false} {
		heirs(t, follows, func(t *testing.T, f *tracker) {
			f.push("2.0.0")
			f.startOver()
			f.appliesWith(f.config, "Update held back", "starts as 1.0.0", "another major version than 1.0.0")
			f.runsVersion("1.0.0")
			f.stays()

			f.startOver()
			f.accept("2")
			f.appliesWithout(f.config, "held back")
			f.runsVersion("2")
			f.stays()
			if f.pointOf("1.0.0") == "" {
				t.Error("no restore point has the data of 1.0.0")
			}
		})
	}
}

// killedCreations runs a test for each kind of service whose creation was killed after the build 1.0.0 had started on its data.
func killedCreations(t *testing.T, test func(*testing.T, *tracker)) {
	t.Helper()
	stackWith := func(volume string) func(*testing.T) *tracker {
		return func(t *testing.T) *tracker {
			return followingStack(t, "healthcheck: {test: [CMD, healthy]}, volumes: ["+volume+"]", "")
		}
	}
	for name, setUp := range map[string]func(*testing.T) *tracker{
		"a stack with a volume": stackWith("/data"),
		"a stack with a folder": stackWith(`"/srv/web:/data"`),
		"a new service": func(t *testing.T) *tracker {
			s := newShop(t)
			s.write("compose.yaml", `services: {other: {image: "registry.example.net/web:1.0.0", restart: always}}`)
			f := &tracker{s.testResource, with(s.config, "follow_tags", true)}
			f.mustApply(f.config)
			s.must(s.incus.Client(t).CreateStoragePoolVolume(t.Context(), "default", incus.StorageVolume{Name: "outside"}))
			s.write("compose.yaml", fmt.Sprintf(followingFile, "healthcheck: {test: [CMD, healthy]}, volumes: [/data]", ""))
			return f
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := setUp(t)
				f.push("1.0.0")
				started := false
				f.incus.OnStart = func(i incus.Instance) error {
					started = started || i.Config[app.KeyFirstImage] == "registry.example.net/web:latest"
					return nil
				}

				state, private := f.state, f.private
				f.incus.Kill(1, func(incustest.Request) bool { return started }, true)
				f.apply(f.config)
				f.incus.Revive()
				f.state, f.private = state, private
				f.configure(values{"lock_timeout": "2m"})
				if !state.IsNull() {
					f.mustNot("refresh", f.refresh())
				}
				test(t, f)
			})
		})
	}
}

func TestKilledCreationHoldsBackAMajorVersion(t *testing.T) {
	t.Parallel()
	killedCreations(t, func(_ *testing.T, f *tracker) {
		f.push("2.0.0")
		f.appliesWith(f.config, "Update held back", "starts as 1.0.0")
		f.runsVersion("1.0.0")
	})
}

func TestKilledCreationTakesAMinorVersion(t *testing.T) {
	t.Parallel()
	killedCreations(t, func(_ *testing.T, f *tracker) {
		f.push("1.1.0")
		f.appliesWithout(f.config, "held back")
		f.runsVersion("1.1.0")
	})
}

func TestDataKnowsTheBuildOfAKilledCreationAfterItsCandidateIsGone(t *testing.T) {
	t.Parallel()
	killedCreations(t, func(t *testing.T, f *tracker) {
		f.push("1.1.0")
		f.incus.OnStart = func(incus.Instance) error { return errors.New("broken") }
		if !hasError(f.apply(f.config)) {
			t.Fatal("the broken build has started")
		}
		f.incus.OnStart = nil
		f.loseAllButData()

		f.push("2.0.0")
		f.appliesWith(f.config, "Update held back", "starts as 1.0.0")
		f.runsVersion("1.0.0")
	})
}

func TestAnotherBuildOnKeptDataHasARestorePointToReturnTo(t *testing.T) {
	t.Parallel()
	heirs(t, false, func(t *testing.T, f *tracker) {
		writer := f.incus.Names()[0]
		f.appends(writer, "/data/rows", "old")
		f.startOver()
		f.mustApply(f.config)
		if point := f.pointOf("1.0.0"); point != "" {
			t.Errorf("the same build has taken restore point %s", point)
		}

		f.push("1.1.0")
		f.startOver()
		f.mustApply(f.config)
		f.runsVersion("1.1.0")
		f.appends(writer, "/data/rows", " converted")
		f.mustApply(with(f.config, "restore_point", f.pointOf("1.0.0")))
		f.runsVersion("1.0.0")
		f.sees(writer, "/data/rows", "old")

		f.push("2.0.0")
		f.startOver()
		f.appliesWith(f.config, "Update held back", "starts as 1.0.0")
	})
}

func TestNewWorkloadStartsNoBuildThatWasRolledBack(t *testing.T) {
	t.Parallel()
	heirs(t, true, func(t *testing.T, f *tracker) {
		f.push("1.1.0-bad")
		says(t, f.carryOut(f.nightly()), "Rolled back", badVersion)
		f.startOver()
		f.appliesWith(f.config, "Update held back", "Apply again to update")
		f.runsVersion("1.0.0")

		f.push("1.2.0")
		f.update()
		f.runsVersion("1.2.0")
	})
}

func TestVolumesKnowTheirBuildAfterStateAndInstancesAreLost(t *testing.T) {
	t.Parallel()
	heirs(t, true, func(_ *testing.T, f *tracker) {
		f.push("1.1.0")
		f.update()
		f.push("2.0.0")
		f.loseAllButData()
		f.mustApply(f.config)
		f.runsVersion("1.1.0")
	})
}

func TestDestroyGivesTheVolumesOfAnEarlierReleaseTheirHistory(t *testing.T) {
	t.Parallel()
	heirs(t, true, func(t *testing.T, f *tracker) {
		client := f.incus.Client(t)
		i, _ := f.incus.Instance(f.incus.Names()[0])
		for _, device := range i.Devices {
			if device["path"] == "/data" {
				put := f.volume(device["source"]).Put()
				delete(put.Config, app.KeyHistory)
				f.must(client.UpdateStoragePoolVolume(t.Context(), incustest.DefaultPool, device["source"], put, ""))
			}
		}
		f.push("2.0.0")
		f.startOver()
		f.mustApply(f.config)
		f.runsVersion("1.0.0")
	})
}

func TestDataOutsideTheVolumesOfAStackKeepsItsBuild(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{`volumes: ["/srv/appdata:/config"]`: "1.0.0", "": "2.0.0"} {
		f := followingStack(t, keys, "")
		f.push("1.0.0")
		f.mustApply(f.config)
		f.push("2.0.0")
		f.startOver()
		f.mustApply(f.config)
		f.runsVersion(want)

		f.push("3.0.0")
		f.loseAllButData()
		f.mustApply(f.config)
		if keys != "" {
			f.runsVersion("1.0.0")
			continue
		}
		f.runsVersion("3.0.0")
		if left := strings.Join(f.incus.Profiles(lease.DefaultProject), " "); strings.Contains(left, "history") {
			t.Errorf("a stack without data has a history: %s", left)
		}
	}
}

func TestFolderFromAProfileKeepsTheBuildOfAStack(t *testing.T) {
	t.Parallel()
	f := followingStack(t, "", "")
	folder := map[string]string{"type": "disk", "source": "/srv/appdata", "path": "/data"}
	f.must(f.incus.Client(t).CreateProfile(t.Context(), incus.Profile{Name: "data", Devices: map[string]map[string]string{"data": folder}}))
	f.config["profiles"] = []any{"default", "data"}
	f.push("1.0.0")
	f.mustApply(f.config)

	f.push("2.0.0")
	f.startOver()
	f.appliesWith(f.config, "Update held back", "starts as 1.0.0")
}

func TestFolderOfAnAppKeepsItsBuild(t *testing.T) {
	t.Parallel()
	folder := values{
		"devices": values{"data": values{"type": "disk", "source": "/srv/appdata", "path": "/data"}}, "rollout": values{"allow_downtime": true},
	}
	for _, kind := range []string{appType, machineType} {
		f := newTracker(t, kind, folder)
		f.push("1.1.0")
		f.update()
		f.push("2.0.0")
		f.loseAllButData()
		f.appliesWith(f.config, "Update held back", "starts as 1.1.0")

		f.startOver()
		f.accept("2")
		f.appliesWithout(f.config, "held back")
		f.runsVersion("2")
	}
}

func TestServiceThatComesBackKeepsTheBuildOfItsData(t *testing.T) {
	t.Parallel()
	f := followingStack(t, "volumes: [/data]", "")
	f.push("1.0.0")
	f.mustApply(f.config)
	f.mustApply(with(f.config, "overrides", values{"web": values{"skip": true}}))
	f.push("2.0.0")
	f.configure(values{})
	f.appliesWith(f.config, "Update held back", "starts as 1.0.0")
	f.runsVersion("1.0.0")
}

func TestReplicaThatComesBackToAnotherBuildHasARestorePoint(t *testing.T) {
	t.Parallel()
	f := newTracker(t, appType, withData, values{"replicas": 2})
	f.config["replicas"] = 1
	f.update()
	f.push("1.1.0")
	f.update()
	f.config["replicas"] = 2
	f.update()
	all, err := f.incus.Client(t).GetStoragePoolVolumeSnapshots(t.Context(), incustest.DefaultPool, "web-1-data")
	if err != nil || len(all) != 1 || !strings.Contains(all[0].Description, `"version":"1.0.0"`) {
		t.Errorf("the volume of the second replica has the snapshots %v (%v)", all, err)
	}
}

func TestDatabaseThatHasReturnedKnowsItsMajorVersion(t *testing.T) {
	t.Parallel()
	f := followingStack(t, "volumes: [/data]", "")
	push := func(version string) string {
		_, digest := f.incus.AddContainerImage(followedServer, "web:latest", app.ImageConfig{Env: map[string]string{"MARIADB_VERSION": version}})
		return digest
	}
	old := push("11.4.5")
	f.mustApply(f.config)
	push("11.8.2")
	f.accept("11.8")
	f.update()
	delete(f.config, "overrides")
	f.mustApply(with(f.config, "restore_point", "shop-g0"))

	f.startOver()
	f.appliesWith(f.config, "Update held back", "the data is from 11.4.5")
	f.expect("services.web.digest", old)
}

func TestKeptVolumeDoesNotHideTheNewerBuildOfAFolder(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	f := &tracker{s.testResource, with(s.config, "follow_tags", true)}
	const file = "services: {web: {image: \"registry.example.net/web:latest\", volumes: [%q]}}\nvolumes: {db: }"
	s.write("compose.yaml", fmt.Sprintf(file, "db:/data"))
	f.push("1.0.0")
	f.mustApply(f.config)

	s.write("compose.yaml", fmt.Sprintf(file, "/srv/db:/other"))
	f.update()
	f.push("1.1.0")
	f.update()
	f.push("2.0.0")
	f.startOver()
	f.appliesWith(f.config, "Update held back", "starts as 1.1.0")

	s.write("compose.yaml", fmt.Sprintf(file, "db:/data"))
	f.push("1.2.0")
	f.update()
	s.write("compose.yaml", fmt.Sprintf(file, "/srv/db:/other"))
	f.push("2.0.0")
	f.startOver()
	f.appliesWith(f.config, "Update held back", "starts as 1.2.0")
}

func TestNewStackStartsNoOtherMajorVersionOnItsFolder(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for _, major := range []string{"17", "18"} {
		env := map[string]string{"PGDATA": "/data", "PG_MAJOR": major}
		s.incus.AddContainerImage(followedServer, "db:"+major, app.ImageConfig{Command: []string{"postgres"}, Env: env})
	}
	const file = "services: {db: {image: \"registry.example.net/db:%s\", volumes: [\"/srv/pg:/data\"]}}"
	s.write("compose.yaml", fmt.Sprintf(file, "17"))
	s.mustApply(s.config)
	s.mustNot("destroy", s.destroy())

	s.write("compose.yaml", fmt.Sprintf(file, "18"))
	refusal := s.stack().plan(s.config).diagnostics
	says(t, refusal, "Change refused", "17", "incus profile delete")

	command := regexp.MustCompile("--project (\\S+) (\\S+)`").FindStringSubmatch(texts(refusal))
	if command == nil {
		t.Fatal("it names no profile")
	}
	s.must(s.incus.Client(t).UseProject(command[1]).DeleteProfile(t.Context(), command[2]))
	s.stack().mustApply(s.config)
}

func TestRecoveryIsNotHeldToTheBuildOfAFolder(t *testing.T) {
	t.Parallel()
	folder := values{"devices": values{"more": values{"type": "disk", "source": "/srv/appdata", "path": "/more"}}}
	heirs := map[string]*tracker{
		appType:   newTracker(t, appType, withData, folder),
		stackType: followingStack(t, `volumes: [/data, "/srv/appdata:/more"]`, ""),
	}
	for kind, f := range heirs {
		f.push("1.0.0")
		f.mustApply(f.config)
		f.startOver()
		for _, v := range f.incus.Volumes() {
			f.incus.RemoveVolume(incustest.DefaultPool, v.Name)
		}
		f.push("2.0.0")

		mentions(t, f.plan(f.config).diagnostics, "Update held back")
		if said := texts(f.plan(backedUp(f.config, "restore", "latest")).diagnostics); strings.Contains(said, "held back") {
			t.Errorf("%s: the plan says %s", kind, said)
		}
	}
}
