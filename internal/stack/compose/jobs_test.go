package compose

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

func withJobs(lines ...string) files {
	return files{"compose.yaml": "services:\n  db: {image: postgres}\njobs:\n  " + strings.Join(lines, "\n  ") + "\n"}
}

func TestJobsGetTheirTriggers(t *testing.T) {
	all := withJobs(
		`dump: {image: postgres, depends_on: [db], ports: ["80:80"], triggers: {schedule: ["0 3 * * 7", `+
			`{cron: "${AT}", timezone: Europe/Berlin, concurrency: queue, missed_fires: skip}]}}`,
		`upload: {image: rclone, depends_on: [db, dump], triggers: {manual: true}}`,
		`yearly: {image: rclone, triggers: {manual: false, schedule: ["@yearly"]}}`,
		`extra: {image: rclone, profiles: [extra], triggers: {manual: true}}`,
	)
	all[".env"] = "AT=30 4 * * *"
	p := load(t, input(t, all))

	got := map[string]*launcher.Job{}
	for _, s := range p.Services {
		got[s.Name] = s.App.Container.Options.Job
	}
	equal(t, "the jobs", got, map[string]*launcher.Job{
		"db":     nil,
		"dump":   {Schedules: []launcher.Schedule{{Cron: "0 3 * * 7"}, {Cron: "30 4 * * *", Zone: "Europe/Berlin", Queues: true, SkipsMissed: true}}},
		"upload": {After: []string{"dump"}},
		"yearly": {Schedules: []launcher.Schedule{{Cron: "@yearly"}}, ForbidsManual: true},
	})
	if !strings.Contains(notes(p), "a job publishes no port") {
		t.Errorf("the notes don't mention the port: %s", notes(p))
	}
}

func TestJobsAndStepsThatAreRefused(t *testing.T) {
	scheduled := func(entry string) files { return withJobs("dump: {image: x, triggers: {schedule: [" + entry + "]}}") }
	const manual = "image: x, triggers: {manual: true}"
	for want, all := range map[string]files{
		`compose.yaml:4`:                   scheduled(`"0 25 * * *"`),
		`"0 3 * *" is not a schedule`:      scheduled(`"0 3 * *"`),
		`"Berlin" is not a time zone`:      scheduled(`{cron: "0 3 * * *", timezone: Berlin}`),
		`"@every 1h" is an interval`:       scheduled(`"@every 1h"`),
		`concurrency`:                      scheduled(`{cron: "0 3 * * *", concurrency: allow}`),
		`triggers`:                         withJobs("dump: {image: x}"),
		`"db" is both a service and a job`: withJobs("db: {" + manual + "}"),
		`cycle detected: a -> b -> a`:      withJobs("a: {depends_on: [b], "+manual+"}", "b: {depends_on: [a], "+manual+"}"),
		`use pre_start`:                    web("depends_on: [dump]\njobs: {dump: {" + manual + "}}"),
		`per_replica is not supported`:     web("pre_start: [{command: migrate, per_replica: true}]"),
		`needs the name web-pre-start-0`:   web("pre_start: [{command: migrate}]\n  web-pre-start-0: {image: x}"),
	} {
		if _, err := Load(t.Context(), input(t, all)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestPreStartStepsRunInOrderOnTheVolumesOfTheirService(t *testing.T) {
	p := load(t, input(t, web(`ports: ["80:80"]`, "volumes: [/data]", "pre_start: [{command: migrate}, {image: busybox, command: seed}]")))

	var order []string
	for _, s := range p.Services {
		order = append(order, s.Name)
		equal(t, "the volume of "+s.Name, s.App.Volumes[0].Common.Key, "web-data")
		equal(t, "whether it must end: "+s.Name, s.Ends == app.MustEnd, s.Name != "web")
	}
	equal(t, "the order", order, []string{"web-pre-start-0", "web-pre-start-1", "web"})
}

func TestNameServersOfAServiceWithNeighbours(t *testing.T) {
	p := load(t, input(t, web("dns: [192.0.2.1]", "dns_search: home.example\n  db: {image: postgres}")))
	s, _ := p.Service("web")
	equal(t, "the resolver", s.App.Container.Options.Resolver,
		launcher.Resolver{Servers: []string{"192.0.2.1"}, Search: []string{"home.example"}})
}

func TestNamesInOtherScriptsGetVolumesOfTheirOwn(t *testing.T) {
	s := load(t, input(t, web("volumes: [./Фото:/a, ./Видео:/b, /Фото, /Видео, ./café:/c, ./cafè:/d, ./plain:/e]"))).Services[0]
	keys := map[string]bool{}
	for _, v := range s.App.Volumes {
		keys[v.Common.Key] = true
	}
	equal(t, "the number of volumes", len(keys), 7)
	equal(t, "whether a name in ASCII keeps its key", keys["dir-plain"], true)
	equal(t, "the key of a decomposed name, as macOS writes it", KeyOf("./cafe\u0301"), KeyOf("./café"))
}
