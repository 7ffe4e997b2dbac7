package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/crontab"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file converts the top-level jobs. A job becomes a service whose launcher waits for the job's triggers, so that it gets its image, mounts and
// networks, its overrides and its updates like any other service.

// writtenJob holds the parts of a job that a service doesn't have.
type writtenJob struct {
	triggers any
	after    []string // the jobs in depends_on
}

// moveJobsToServices moves each job in the model to the services.
func (r *reader) moveJobsToServices() error {
	jobs := asMap(r.rawProject["jobs"])
	if len(jobs) == 0 {
		return nil
	}
	services := map[string]any{}
	maps.Copy(services, asMap(r.rawProject["services"]))

	for _, name := range slices.Sorted(maps.Keys(services)) {
		if jobs[name] != nil {
			return &Error{r.locate("services." + name), fmt.Sprintf("%q is both a service and a job. Rename one of the two", name)}
		}
		for other := range asMap(asMap(services[name])["depends_on"]) {
			if jobs[other] != nil {
				return &Error{r.locate("services." + name + ".depends_on"), fmt.Sprintf("service %q depends on the job %q, but a service "+
					"can depend only on services. To run a command before it starts, use pre_start", name, other)}
			}
		}
	}

	r.jobs = map[string]writtenJob{}
	order := types.Services{} // for findCycle
	for name, value := range jobs {
		job := asMap(value)
		written, node := writtenJob{triggers: job["triggers"]}, types.ServiceConfig{}
		node.DependsOn = types.DependsOnConfig{}
		for _, other := range slices.Sorted(maps.Keys(asMap(job["depends_on"]))) {
			if jobs[other] != nil {
				written.after = append(written.after, other)
				node.DependsOn[other] = types.ServiceDependency{}
				delete(asMap(job["depends_on"]), other)
			}
		}
		delete(job, "triggers")
		r.jobs[name], services[name] = written, job
		order[name] = node
	}
	r.rawProject["services"] = services
	delete(r.rawProject, "jobs")

	visited := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		if cycle := findCycle(order, nil, name, visited); cycle != nil {
			return &Error{r.locate("services." + name + ".depends_on"), "dependency cycle detected: " + strings.Join(cycle, " -> ")}
		}
	}
	return nil
}

// IsJob reports whether the service is one of the top-level jobs.
func (s Service) IsJob() bool { return s.App.Container.Options.Job != nil }

// readJob converts the triggers of a job, and drops the keys that only make sense for a program that keeps running. It must run before those are read.
func (c *converter) readJob() {
	written, isJob := c.jobs[c.config.Name]
	if !isJob {
		return
	}
	job := &launcher.Job{After: written.after}
	c.App.Container.Options.Job = job

	for key, why := range map[string]string{"ports": "a job publishes no port", "healthcheck": "its exit status tells whether a job has worked"} {
		if c.rawKeys[key] != nil {
			c.noteIgnored(key, why)
		}
	}
	c.config.Ports, c.config.HealthCheck = nil, &types.HealthCheckConfig{Disable: true}
	c.config.Restart = types.RestartPolicyAlways // for the launcher, which has to keep waiting

	var triggers types.TriggerConfig
	text := asMap(written.triggers)
	if manual, isText := text["manual"].(string); isText {
		c.reject("triggers.manual", "manual is %q. Write true or false", manual)
	} else if err := loader.Transform(text, &triggers); err != nil {
		c.reject("triggers", "%s", err)
	}

	job.ForbidsManual = triggers.Manual != nil && !*triggers.Manual
	for n, s := range triggers.Schedule {
		key := fmt.Sprint("triggers.schedule.", n)
		switch _, err := crontab.Parse(s.Cron, s.Timezone); {
		case renderer.HasPlaceholder(s.Cron + s.Timezone):
			c.reject(key, "its schedule has a secret. %s", secretAdvice)
		case err != nil:
			c.reject(key, "%s", err)
		case strings.HasPrefix(s.Cron, "@every"): // it would count from the start of the container
			c.reject(key, "%q is an interval. Write the times instead, such as \"*/15 * * * *\"", s.Cron)
		}
		job.Schedules = append(job.Schedules, launcher.Schedule{
			Cron: s.Cron, Zone: s.Timezone, Queues: s.Concurrency == "queue", SkipsMissed: s.MissedFires == "skip",
		})
	}
	if job.ForbidsManual && len(job.Schedules) == 0 {
		c.notes.Add(noEffectNote(Ignored, "job %s never runs, because it has manual: false and no schedule.", c.config.Name))
	}
	c.Keys["triggers"] = digest(job)
}

// noun returns "service" or "job", for messages.
func (c *converter) noun() string {
	if c.IsJob() {
		return "job"
	}
	return "service"
}

// describeJob completes the sentence "it is healthy if ...".
func describeJob(job *launcher.Job) string {
	var times []string
	for _, s := range job.Schedules {
		times = append(times, fmt.Sprintf("%q in %s", s.Cron, cmp.Or(s.Zone, "UTC")))
	}
	if len(times) == 0 {
		return "it waits for `homelabops run`"
	}
	return "it waits for its schedule, " + strings.Join(times, " and ")
}
