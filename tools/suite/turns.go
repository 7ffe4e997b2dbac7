package main

import (
	"os"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/lab/sample"
)

// turns has the real tests that concern one App type, or one subject beside the engine. The seed chooses one turn for a run of test-all or
// torture. All other tests are the core, which always runs. A pattern matches a job's subject. The turns should take about the same time.
var turns = [][]string{
	{
		`/renderer/postgres/`, `/postgres_\w+_test`, `/kill_upgrade_`, `PatroniExample`, `KilledSwitchover`,
		`/renderer/(nginx|caddy|staticsite)/`, `/connecting_apps_`,
		`/acceptance/instance_`,
		`^internal/lab/`,
	},
	{
		`/(kill_)?k8s_`,
		`/renderer/(prometheus|alloy)/`, `TestLabPrometheus`,
		`/renderer/agent/`, `/labtest/identity_`, `/acceptance/clusters_lab_`, // the type agent, which runs on each node
		`TestLabWebApp`, `/acceptance/stateless_`, `/acceptance/examples_lab_`,
		`/acceptance/restricted_`,
		`^internal/incus/\w+\.go`,
	},
	{
		`/renderer/etcd/`, `/acceptance/etcd_`, `RolloutOfAQuorum`,
		`Galera`,
		`/renderer/haproxy/`, `/networking_vrrp_`,
		`/acceptance/images_(lab|config|container|defaults|registry|stateful)_`, // the generic types with container images
		`/renderer/probe/`,
	},
}

// inTurns returns the jobs of a suite, with their turns. The tests of `make test` stay in the core, and those with OpenTofu share the first turn.
func inTurns(jobs []*job) []*job {
	quick := named(`^TestSmoke|` + quickOn7)
	for _, j := range jobs {
		switch {
		case j.subject == "" || quick(j):
		case j.variant == "tofu":
			j.turn = 1
		default:
			j.turn = 1 + slices.IndexFunc(turns, func(patterns []string) bool { return slices.ContainsFunc(patterns, j.concerns) })
		}
	}
	return jobs
}

func (j *job) concerns(pattern string) bool {
	return regexp.MustCompile(pattern).MatchString(j.subject)
}

// waits reports whether a run leaves the job to another turn. A job whose last run has failed never waits, also on new code.
func (j *job) waits() bool {
	everyTurn := sample.All() || os.Getenv("TURNS") == "all"
	failedLast := j.last.Code != "" && !j.last.Passed
	return j.turn != 0 && j.turn != 1+sample.Seed()%len(turns) && !everyTurn && !failedLast
}
