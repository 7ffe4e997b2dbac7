package main

const (
	withinSandbox    = "it decides what runs within the sandbox, and not what gets out"
	savesRequests    = "it only saves requests"
	deletedMeanwhile = "a service would have to delete the file between two calls"
)

// tables lists the tables of decisions that delete, overwrite or restore data, or let a packet pass.
var tables = []table{
	// What an update stops.
	{
		path: "internal/stack/plan_strategy_test.go",
		rules: []string{
			"plan_strategy.go", "plan_service_data.go", "plan_change.go usesRestorePoint wasApplied GetsNewInstances", "plan.go passOnStrategy",
			"plan_rolling.go changesReplicas asksToRoll whyCannotRoll exclusiveDevice whyNotRolling wantsRolling", "plan_writers.go canShareMounts",
		},
		excuses: map[string]string{
			`passOnStrategy: isRolled is true`:      "any other service gets the same plan again",
			`keepsImage: s.existing != nil is true`: "whyRestorePoint has already returned for a new service",
			`canWriteData: s.Removed() is false`:    "no service reaches one that the file no longer has",
			`wantsRolling: s.asksToRoll() is true`:  "whyNotRolling asks the same",
		},
	},
	{
		path:  "internal/server/plan/data_test.go",
		rules: []string{"joint.go GoesBackTo isJoint", "strategy.go exclusiveOf", "data.go DataMoves ownsVolume"},
		excuses: map[string]string{
			`GoesBackTo: r.RestorePoint == "" is false`: "each other path returns that empty name",
			`DataMoves: !mounted is false`:              "ownsVolume refuses the empty name",
		},
	},

	// When a job runs, and what the container of `homelabops run` may share with its original.
	{
		path: "internal/app/launcher/job_test.go", rules: []string{"job.go Advance Record HasFailed IsForUpdate Lasts"},
	},
	{path: "internal/operation/oneoff/rules_test.go", rules: []string{"database.go", "container.go devicesOf"}},
	{path: "internal/server/restore/repair_test.go", rules: []string{"repair.go isFailedRecovery"}},
	{path: "internal/stack/plan_volumes_test.go", rules: []string{"plan_volumes.go keepsFormerKey"}},

	// Who reaches a new version before its update is final.
	{path: "internal/rollout/hold_rules_test.go", rules: []string{"hold_rules.go"}},
	{path: "internal/app/collation/collation_test.go", rules: []string{"collation.go"}},

	// What the backup of a cluster has, and with which data a new cluster starts.
	{path: "internal/operation/recovery/decide_cluster_test.go", rules: []string{"decide_cluster.go"}},
	{path: "internal/server/restore/cluster_check_test.go", rules: []string{"cluster_check.go problems"}},
	{path: "internal/server/restore/space_test.go", rules: []string{"space.go"}},
	{path: "internal/rollout/members/seed_test.go", rules: []string{"seed.go leftOut"}},

	// The place and the owner of a copied file, and what `df` offers to delete.
	{path: "internal/cli/files/rules_test.go", rules: []string{"rules.go"}},
	{path: "internal/cli/space/leftover_test.go", rules: []string{"leftover.go"}},

	// Who gets an address on a homelabops_network, and which bridge stays on its node.
	{path: "internal/server/addresses/allocations_test.go", rules: []string{"allocations.go", "observe.go"}},
	{path: "internal/server/network/local_test.go", rules: []string{"local.go"}},

	// The storage of a volume, and whether its data is elsewhere.
	{path: "internal/stack/plan_storage_test.go", rules: []string{"plan_storage.go", "request_shared.go sharedFoldersIn storageChanges"}},

	// Who reaches the control ports of a cluster.
	{path: "internal/server/controlport/rules_test.go", rules: []string{"rules.go Rules keysFor Admitting"}},

	// Which rules of the firewall count as lost.
	{path: "internal/server/nftables/nftables_test.go", rules: []string{"nftables.go lostPorts lostBridges ownerOf"}},

	// What Docker's socket tells about a service.
	{path: "internal/stack/compose/listing_test.go", rules: []string{"listing.go readListing withoutSecrets"}},
	{path: "internal/app/listing/closed_test.go", rules: []string{"closed.go routingLabels changesRoutes Closes"}},
	{path: "internal/guest/agent/dockerapi/list_test.go", rules: []string{"list.go rank chooseInstances carryOver", "container.go isWorkload isHidden"}},

	// Which folders `homelabops init` takes along.
	{
		path: "internal/cli/movein/decision_test.go", rules: []string{"decision.go"},
		excuses: map[string]string{`isOverview: !reader.ReadOnly is false`: "it only saves time, because a writable mount contains itself"},
	},

	// Whether a database has found its data.
	{
		path:  "internal/rollout/database/database_test.go",
		rules: []string{"outcome.go writtenSinceStart hasInitialized earlierDatabasePatterns hadDatabase", "earlier.go"},
		excuses: map[string]string{
			`CheckEarlier: d.Software == "" is false`: "no mount has the empty folder, and no version differs from none",
		},
	},

	// Whether a new version is rolled back, and when.
	{path: "internal/app/verdict/verdict_test.go", rules: []string{"verdict.go", "answers.go", "deadline.go"}},
	{path: "internal/rollout/work/signs_test.go", rules: []string{"signs.go"}},

	// What a rollback does.
	{
		path:  "internal/rollout/undo_test.go",
		rules: []string{"swap.go discardsData mustSaveFailedData runsOnCopiedVolumes oldStoppedForNew", "procedure.go"},
	},
	{
		path:  "internal/rollout/commit_test.go",
		rules: []string{"group.go revokeCommit"},
		excuses: map[string]string{
			`revokeCommit: !b.commitSent is false`: "before the commit, it writes the tags that the instance has",
		},
	},
	{path: "internal/rollout/joint_disks_test.go", rules: []string{"joint_disks.go"}},
	{path: "internal/server/restore/ending_test.go", rules: []string{"ending.go"}},
	{path: "internal/server/restore/failed_data_test.go", rules: []string{"failed_data.go"}},
	{
		path:  "internal/server/restore/journal_test.go",
		rules: []string{"journal.go prepareRestore"},
		excuses: map[string]string{
			`prepareRestore: !steps.recordRestoring is false`: savesRequests,
		},
	},
	{path: "internal/server/restore/added_test.go", rules: []string{"added.go"}},

	// Restore points.
	{path: "internal/server/restore/check_test.go", rules: []string{"check.go strategyProblems returnProblems versionProblems volumeProblems"}},
	{path: "internal/server/restore/upstream_test.go", rules: []string{"upstream.go softenIfUnaffected sharingProblems whyNotRestorable"}},
	{
		path:  "internal/server/volume/point_test.go",
		rules: []string{"point.go Return", "zfs.go blockingSnapshots", "exchange.go canExchange"},
		excuses: map[string]string{
			`Return: len(laterSnapshots) == 0 is true`:    "Incus refuses that restore, and the same path follows",
			`blockingSnapshots: len(later) == 0 is false`: savesRequests,
		},
	},
	{path: "internal/server/restore/outside_test.go", rules: []string{"outside.go", "change.go withConfig", "point.go sameAs"}},
	{path: "internal/server/restore/prune_test.go", rules: []string{"prune.go mayDelete returnsToPoint", "interrupted.go rollbackDiscards"}},
	{path: "internal/server/restore/retention_test.go", rules: []string{"retention.go"}},
	{
		path:  "internal/server/restore/leftover_test.go",
		rules: []string{"leftover.go newestActive qualifiesAsLeftover wasReplaced"},
		excuses: map[string]string{
			`newestActive: ours is true`: "the tags of any other instance have no phase",
		},
	},

	// Volumes and their copies.
	{
		path:  "internal/server/volume/move_states_test.go",
		rules: []string{"move_states.go", "list.go split", "generation.go newerThan"},
	},
	{
		path: "internal/server/volume/deletion_test.go",
		rules: []string{
			"list.go DeleteAll", "set.go Undo", "common.go DeleteUnused", "failed.go", "store.go owns", "move_end.go EndMove Retire",
			"generation.go perGeneration deleteLeftover DeleteGeneration DeleteCreatedFor DeleteUnusedGenerations",
		},
		excuses: map[string]string{
			`EndMove: !MoveIsOpen(all) is false`:                    savesRequests,
			`DeleteUnusedGenerations: len(s.Volumes) == 0 is false`: savesRequests,
			`DeleteUnusedGenerations: len(v.UsedBy) > 0 is false`:   "Incus refuses to delete a volume that is in use",
		},
	},
	{path: "internal/server/volume/generation_test.go", rules: []string{"generation.go checkKeptAnywhere needsEmpty kept"}},
	{path: "internal/server/logs/volume_test.go", rules: []string{"volume.go DeleteUnused"}},
	{
		path:  "internal/guest/launcher/transfer/seed_test.go",
		rules: []string{"seed.go NeedsSeed Seed seedEntry"},
		excuses: map[string]string{
			`Seed: !hasName(lock, lockPath) is false`: "another replica would have to end its seed between two calls",
		},
	},
	{path: "internal/guest/launcher/shares_test.go", rules: []string{"shares.go maySeed"}},
	{path: "internal/server/temporary/names_test.go", rules: []string{"names.go"}},
	{path: "internal/server/volume/folder_test.go", rules: []string{"folder.go Untouched FateOf"}},
	{path: "internal/stack/request_files_test.go", rules: []string{"request_files.go isMountedWritable copiedAfter"}},
	{path: "internal/guest/agent/folders_test.go", rules: []string{"folders.go Merge"}},
	{path: "internal/rollout/retained/history_outside_test.go", rules: []string{"history_outside.go writesOutside"}},
	{path: "internal/rollout/retained/history_test.go", rules: []string{"history.go writableCandidates"}},
	{path: "internal/server/plan/history_test.go", rules: []string{"history.go LastBuildOnData"}},
	{path: "internal/rollout/follow/inheritor_test.go", rules: []string{"inheritor.go Choose incompatibility"}},
	{path: "internal/rollout/follow/inherit_app_test.go", rules: []string{"inherit_app.go mayStartOnData addsReplicas decidingBuild lacksVolumesOf"}},
	{path: "internal/rollout/follow/rules_test.go", rules: []string{"rules.go whyWaits HoldReason"}},

	// Which build is old enough for min_age.
	{path: "internal/rollout/follow/age_test.go", rules: []string{"age.go", "pending.go addPending ageStart Advance", "rules.go Decide"}},

	// Which answers of Incus an apply may use again.
	{path: "internal/incus/memory_test.go", rules: []string{"memory.go outdates isRuntimeState"}},

	{path: "internal/cli/nightly/log_test.go", rules: []string{"log.go openLog"}},

	// Whether a changed mount leaves data behind.
	{path: "internal/app/dataloss/dataloss_test.go", rules: []string{"dataloss.go"}},
	{path: "internal/app/dataloss/start_test.go", rules: []string{"start.go", "mark.go"}},

	// Edits of an App that could leave its data behind, or start a wrong version on it.
	{path: "internal/rollout/preflight/emptied_test.go", rules: []string{"emptied.go containingMount volumeChanges", "folders.go hiddenPath"}},
	{path: "internal/rollout/preflight/folders_test.go", rules: []string{"folders.go hiddenFolders"}},
	{path: "internal/rollout/preflight/volumes_test.go", rules: []string{"volumes.go dataProblems dataElsewhere isOnlyElsewhere"}},
	{path: "internal/provider/workload/replacement_test.go", rules: []string{"replacement.go predecessorOf replacementBlocker"}},
	{path: "internal/server/redundancy/evidence_test.go", rules: []string{"evidence.go"}},
	{path: "internal/server/plan/upgrade_test.go", rules: []string{"upgrade.go checkUpgrade upgradeRefusal"}},
	{
		path:  "internal/app/version/verdict_test.go",
		rules: []string{"postgres.go postgresStep", "mariadb.go mariadbStep", "etcd.go etcdStep", "kubernetes.go controlPlaneStep", "prometheus.go"},
	},

	// Edits of a stack that could leave its data behind, or start a wrong version on it.
	{path: "internal/stack/request_remount_test.go", rules: []string{"request_remount.go remounts remountAt formerVolume isDropped stillMounts"}},
	{
		path: "internal/stack/check_mounts_test.go",
		rules: []string{
			"check_mounts.go", "check_mounts_text.go recordVerdict refusalOf", "read_files.go findData alreadyCopied", "read_facts.go isUnfinishedImport",
		},
		excuses: map[string]string{
			`importOf: !m.to.inStackVolume() is false`:  "only a volume of the stack has an import",
			`alreadyCopied: found[file] != nil is true`: deletedMeanwhile,
			`findData: found[path] != nil is true`:      deletedMeanwhile,
			`findData: copied[path] == "" is false`:     savesRequests,
			`findData: data != "" is false`:             savesRequests,
			`findData: len(copiedPaths) == 0 is false`:  savesRequests,
		},
	},
	{
		path:  "internal/stack/check_parts_test.go",
		rules: []string{"check_parts.go checkSubpaths isNewSubpath checkSubpath", "read_files.go firstMissing folderHasFiles"},
	},
	{
		path:  "internal/stack/check_volumes_test.go",
		rules: []string{"check_volumes.go checkVolumeNames checkSharedNames checkTilde", "check.go checkEnv"},
	},
	{path: "internal/stack/request_imports_test.go", rules: []string{"request_imports.go withDataChecks needsNoImport"}},
	{path: "internal/stack/request_folders_test.go", rules: []string{"request_folders.go expectedDataIn newFolders"}},
	{path: "internal/stack/deploy/marks_test.go", rules: []string{"marks.go compareMarks checkName"}},
	{path: "internal/stack/request_storage_test.go", rules: []string{"request_storage.go planVolume"}},
	{path: "internal/stack/check_adopt_test.go", rules: []string{"check_adopt.go mayHaveAdopted isStale CheckFolders", "read_facts.go hasAdoptedFolder"}},
	{path: "internal/stack/read_upgrade_test.go", rules: []string{"read_upgrade.go checkInnerMounts"}},
	{path: "internal/stack/read_version_test.go", rules: []string{"read_version.go checkVersion"}},
	{path: "internal/stack/read_clients_test.go", rules: []string{"read_clients.go isClient hasServerElsewhere dataFolders belongsToDatabase"}},
	{
		path:  "internal/stack/plan_follow_test.go",
		rules: []string{"plan_follow.go followTags runsImage followedTags followsTags whyHeld updateOf joinsOtherStacks"},
		excuses: map[string]string{
			`whyHeld: why != "" is true`: "a service has no policy of versions, so HoldReason has each refusal of its database",
		},
	},

	// A new name.
	{path: "internal/rollout/retained/rename_test.go", rules: []string{"rename.go classify obstacle"}},
	{path: "internal/provider/workload/rename_test.go", rules: []string{"rename.go whyNotRenamed decide", "replacement.go checkRenamedClass"}},

	// Other nodes.
	{path: "internal/stack/placement/drain_test.go", rules: []string{"group.go canLeave"}},
	{path: "internal/stack/plan_copies_test.go", rules: []string{"plan_copies.go classifyCopies", "plan_nodes.go movesData"}},
	{
		path: "internal/stack/check_offline_test.go",
		rules: []string{
			"check_offline.go checkAbandons whyCannotAbandon whyCannotStartElsewhere lostVolumes losesData checkLostData", "check_move.go checkImportNodes",
		},
		excuses: map[string]string{
			`checkLostData: nodeCopy.WasAbandoned is true`: "a change retires a copy without a record only if it also gives up that node",
		},
	},
	{
		path:  "internal/stack/move/move_test.go",
		rules: []string{"move.go mountsShadow mustWait leavingFor", "check.go obstacle mayLoseVolumes", "fence.go behindFence isUnusedFence"},
	},

	// The phases of an apply.
	{
		path:  "internal/operation/apply_test.go",
		rules: []string{"apply.go kind runPhases", "move.go needsAbandonedInstances", "phases.go mayCleanUp", "check.go returnWarnings"},
	},

	// Backups.
	{path: "internal/operation/recovery/catalog_test.go", rules: []string{"catalog.go choose latest baseFor"}},
	{path: "internal/operation/recovery/point_test.go", rules: []string{"point.go checkReturn", "check_images.go checkVersions currentVersionOf"}},
	{path: "internal/operation/recovery/check_test.go", rules: []string{"check.go checkPool", "check_images.go downloadsBuild"}},
	{path: "internal/operation/sandbox/check_test.go", rules: []string{"check.go validationErrors", "rehearsal.go poolProblems"}},
	{path: "internal/operation/recovery/decide_test.go", rules: []string{"decide.go"}},
	{path: "internal/operation/recovery/decide_folder_test.go", rules: []string{"decide_folder.go"}},
	{
		path:  "internal/guest/agent/backups/retention_test.go",
		rules: []string{"retention.go"},
		excuses: map[string]string{
			`expiredIDs: lost is true`: "without a loss, it keeps a time that no backup has",
		},
	},
	{path: "internal/guest/agent/archive/catalog_test.go", rules: []string{"catalog.go contains continuing pathTo hasBackupFor Needless"}},
	{path: "internal/server/backup/moments_test.go", rules: []string{"moments.go Covers Furthest Periods BaseFor"}},
	{path: "internal/server/pgwal/slot_test.go", rules: []string{"slot.go Crowds"}},
	{path: "internal/guest/agent/backups/loss_test.go", rules: []string{"loss.go"}},
	{path: "internal/guest/agent/backups/check_test.go", rules: []string{"check.go isCheckDue checkOptions estimateSize"}},
	{path: "internal/guest/agent/backups/tablespace_test.go", rules: []string{"tablespace.go IsDatabaseLink linksOutside targetsIn"}},
	{path: "internal/server/backup/places_test.go", rules: []string{"places.go WritablePlaces ExistingVolumes Undecided"}},
	{path: "internal/server/backup/mounts_test.go", rules: []string{"mounts.go MountOf StoredPaths StoredPath"}},
	{path: "internal/cli/files/backups_test.go", rules: []string{"backups.go choose layoutsIn"}},
	{path: "internal/guest/agent/backups/repository_test.go", rules: []string{"repository.go open"}},
	{path: "internal/server/temporary/freeze_test.go", rules: []string{"freeze.go Thaw"}},

	// Who may reach whom.
	{path: "internal/server/volume/name_test.go", rules: []string{"name.go NamesOf"}},
	{path: "internal/server/network/allocate_test.go", rules: []string{"allocate.go keepsVacantSlot claimsSlot"}},
	{path: "internal/guest/launcher/nat/nat_test.go", rules: []string{"nat.go forwardsTo Classify isOutdated matches"}},
	{path: "internal/guest/launcher/nat/wait_test.go", rules: []string{"wait.go", "instance.go"}},
	{path: "internal/server/network/surplus_test.go", rules: []string{"surplus.go"}},
	{path: "internal/stack/deploy/stack_test.go", rules: []string{"network.go layoutAfter"}},
	{
		path: "internal/server/network/firewall_test.go",
		rules: []string{
			"firewall.go isPeerOrTunnelRule allowPeers allowTunnel isAttached appDestination mayHaveOfflineInstance protectsInstance protectsApp " +
				"upstreamRules ingressRules destinationOf",
			"bridge.go namesVisibleTo desiredConfig",
			"hub.go acl", "roster.go newRosterEntry assignHubs sharedNetworks", "connect.go neighboursOf aclEdit", "spoofing.go",
		},
		excuses: map[string]string{
			`upstreamRules: !f.protectsApp(other) is false`:        "ingressRules asks the same",
			`upstreamRules: len(upstreams) == 0 is false`:          "it only saves a request",
			`ingressRules: app.StackOf(raw.Config) != "" is false`: "clientRules asks the same",
			`ingressRules: !f.protectsApp(used) is false`:          "upstreamRules asks the same",
			`desiredConfig: !gateway.Addr().Is4() is false`:        "only the creation of a bridge has no address, and Connect writes these keys after it",
		},
	},
	{
		path:  "internal/operation/sandbox/seal_test.go",
		rules: []string{"seal.go seal mayHaveSockets", "trial.go mount layout request"},
		excuses: map[string]string{
			`request: New is false`: withinSandbox,
			`request: live.IsService() && want.Replicas.PerNode is false`: withinSandbox,
			`request: live.IsService() is true`:                           withinSandbox,
			`request: want.Replicas.PerNode is true`:                      withinSandbox,
			`request: a.IsService() is true`:                              withinSandbox,
			`request: want.Replicas.Single() && !a.VM is false`:           withinSandbox,
			`request: want.Replicas.Single() is true`:                     withinSandbox,
			`request: !a.VM is true`:                                      withinSandbox,
			`layout: m.App == live is false`:                              withinSandbox,
			`layout: m.App == live is true`:                               withinSandbox,
		},
	},
}
