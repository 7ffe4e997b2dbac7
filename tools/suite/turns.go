package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/lab/sample"
)

// turns has the real tests and the whole kill tables that concern one App type or one feature. The seed chooses one turn for a run of test-all or
// torture. All other tests are the core, which always runs: the engine, the data of stacks, and earlier releases.
// A pattern matches a job's subject. The turns should take about the same time.
var turns = [][]string{
	{
		`/renderer/postgres/`, `/mediawiki_upgrade_`, `TestKilledUpgradeGoesOn`, `/postgres_\w+_test`, `/kill_upgrade_`, `PatroniExample`, `KilledSwitchover`,
		`/renderer/(nginx|caddy|staticsite)/`, `/connecting_apps_`,
		`/acceptance/trial_`, `/acceptance/instance_`, `/acceptance/health_lab_`,
		`^internal/lab/`,
		`/acceptance/docker_`, `/acceptance/networking_(dhcp|ports|server|stacks|subnets)_`, `/acceptance/stacks_(running|shares)_`,
		`TestKilledMoveIsUndone`, `TestDestroyAfterAKilledMove`, `(Rehearsal|Drill)KilledAtEachWrite`,
	},
	{
		`/(kill_)?k8s_`,
		`/renderer/(prometheus|alloy)/`, `TestLabPrometheus`,
		`/renderer/agent/`, `/labtest/identity_`, `/acceptance/clusters_(lab|node_loss)_`, // the type agent runs on each node
		`TestLabWebApp`, `/acceptance/stateless_`, `/acceptance/examples_lab_`,
		`/acceptance/restricted_`,
		`^internal/incus/\w+\.go`,
		`/acceptance/(manual|getting_started|home_server|logs|modules|selfhosted|stacks_folder|traefik)_`,
		`/acceptance/(cloudinit|limits|secrets|monitor)_`, `/acceptance/updates_\w+_test.go TestLab`, `/acceptance/networking_(dns|shared|home|tunnel)_`,
		`TestKilledMoveIsCompleted`, `DiesDuringAMove`,
	},
	{
		`/renderer/etcd/`, `/acceptance/etcd_`, `RolloutOfAQuorum`,
		`Galera`,
		`/renderer/haproxy/`, `/networking_vrrp_`,
		`/acceptance/images_`, `/acceptance/move_ahead_`,
		`/renderer/probe/`, `/acceptance/health_(pages|replicas)_`,
		`/acceptance/backup_(faults|folders|metadata|repositories|restricted)_`, `BackupReturns`, `BackupsAreOfOneMoment`, `BackupOfAClusterToS3`,
		`DrillFinds`, `/acceptance/stacks_(applications|cluster|swarm|links|drain|import)_`, `/acceptance/(mediawiki|home_cluster|ovn_cluster)_`,
		`TestKilledMoveGoesOn`, `TestAPlanAfterAKilledMove`, `TestStartFromABackupConverges`, `AfterAKilledStartElsewhere`, `TestKilledDrain`,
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
	return j.turn != 0 && j.turn != presentTurn() && !everyTurn && !failedLast
}

// presentTurn returns the number in the variable TURNS, or else the turn of the seed.
func presentTurn() int {
	turn, err := strconv.Atoi(os.Getenv("TURNS"))
	if err != nil {
		return 1 + sample.Seed()%len(turns)
	}
	if turn < 1 || turn > len(turns) {
		check(fmt.Errorf("TURNS must be all, or a number from 1 to %d", len(turns)))
	}
	return turn
}
