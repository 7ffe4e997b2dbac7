package main

const withinSandbox = "it decides what runs within the sandbox, and not what gets out"

// tables lists the decisions that delete, overwrite or restore data, or let a packet pass.
var tables = []table{
	// What an update stops.
	{
		path: "internal/stack/strategy_test.go",
		rules: []string{
			"strategy.go", "service_data.go", "rolling.go changesReplicas asksToRoll obstacle whyNotRolling wantsRolling planRolling",
			"change.go restores applied Stops",
		},
		excuses: map[string]string{
			`obstacle: s.before == nil is false`:  "a new service has no instance either",
			`keepsImage: s.before != nil is true`: "needsRestorePoint has already returned for a new service",
			`leadsToData: s.Removed() is false`:   "no service reaches one that the file no longer has",
		},
	},
	{
		path:  "internal/rollout/plan/data_test.go",
		rules: []string{"joint.go GoesBackTo isJoint", "strategy.go exclusiveOf", "data.go DataMoves ownsVolume"},
		excuses: map[string]string{
			`GoesBackTo: r.RestorePoint == "" is false`: "each other path returns that empty name",
			`DataMoves: !mounted is false`:              "ownsVolume refuses the empty name",
		},
	},

	// What a rollback does.
	{
		path:  "internal/rollout/undo_test.go",
		rules: []string{"undo_new.go discardsData keepsData hasCopies", "undo.go oldWaits", "strategy.go"},
	},
	{
		path:  "internal/rollout/commit_test.go",
		rules: []string{"group.go revokeKeeping"},
		excuses: map[string]string{
			`revokeKeeping: !b.group.promised is false`: "before the commit, it writes the tags that the instance has",
		},
	},
	{path: "internal/rollout/restore/ending_test.go", rules: []string{"ending.go"}},

	// Restore points.
	{path: "internal/rollout/restore/outside_test.go", rules: []string{"outside.go", "change.go configured", "point.go is"}},
	{path: "internal/rollout/restore/surplus_test.go", rules: []string{"surplus.go"}},
	{
		path:  "internal/rollout/restore/leftover_test.go",
		rules: []string{"leftover.go newestActive isLeftover wasReplaced"},
		excuses: map[string]string{
			`newestActive: ours is true`: "the tags of any other instance have no phase",
		},
	},

	// Volumes and their copies.
	{
		path:  "internal/rollout/volume/shadow_test.go",
		rules: []string{"shadow.go fateOf HasData", "settle.go Unsettled", "list.go split", "generation.go newerThan"},
	},
	{
		path: "internal/rollout/volume/deletion_test.go",
		rules: []string{
			"list.go DeleteAll", "set.go Undo", "common.go DeleteUnused", "failed.go", "store.go owns", "settle.go Settle Retire",
			"generation.go perGeneration deleteLeftover DeleteGeneration DeleteCreatedFor DeleteUnusedGenerations",
		},
		excuses: map[string]string{
			`Settle: !Unsettled(all) is false`:                      "it only saves requests",
			`DeleteUnusedGenerations: len(s.Volumes) == 0 is false`: "it only saves requests",
			`DeleteUnusedGenerations: len(v.UsedBy) > 0 is false`:   "Incus refuses to delete a volume that is in use",
		},
	},
	{path: "internal/rollout/temporary/names_test.go", rules: []string{"names.go"}},
	{path: "internal/stack/copies_test.go", rules: []string{"copies.go sortCopies", "place.go movesData"}},
	{path: "internal/deploy/move_test.go", rules: []string{"move.go Leaving"}},
	{path: "internal/follow/heir_test.go", rules: []string{"heir.go Choose refusal"}},

	// Backups.
	{path: "internal/recovery/decide_test.go", rules: []string{"decide.go"}},
	{path: "internal/recovery/decide_folder_test.go", rules: []string{"decide_folder.go"}},
	{
		path:  "internal/backup/agent/retention_test.go",
		rules: []string{"retention.go"},
		excuses: map[string]string{
			`surplus: lost is true`: "without a loss, it keeps a time that no backup has",
		},
	},
	{path: "internal/backup/agent/loss_test.go", rules: []string{"loss.go"}},

	// Who may reach whom.
	{
		path: "internal/rollout/network/firewall_test.go",
		rules: []string{
			"firewall.go isOfMembers openTo openTunnel attached addressesOf hasHidden guards has admit rules destinationOf", "segment.go namesFor config",
		},
		excuses: map[string]string{
			`admit: !f.has(other) is false`:       "rules asks the same",
			`admit: len(upstreams) == 0 is false`: "it only saves a request",
			`config: gateway.IsValid() is true`:   "only the creation of a bridge has no address, and Connect writes these keys after it",
		},
	},
	{
		path:  "internal/sandbox/seal_test.go",
		rules: []string{"seal.go seal mayHaveSockets", "trial.go mount layout request"},
		excuses: map[string]string{
			`request: New is false`: withinSandbox,
			`request: live.IsService() && want.Replicas.PerNode is false`: withinSandbox,
			`request: live.IsService() is true`:                           withinSandbox,
			`request: want.Replicas.PerNode is true`:                      withinSandbox,
			`request: a.Owner != "" is true`:                              withinSandbox,
			`request: want.Replicas.Single() && !a.VM is false`:           withinSandbox,
			`request: want.Replicas.Single() is true`:                     withinSandbox,
			`request: !a.VM is true`:                                      withinSandbox,
			`layout: m.App == live is false`:                              withinSandbox,
			`layout: m.App == live is true`:                               withinSandbox,
		},
	},
}
