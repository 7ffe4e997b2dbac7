package plan

// Step is one step in the change of a replica. Package rollout has a function for each step.
type Step int

// The steps.
const (
	// The steps that act on the new instance.
	CheckCluster Step = iota + 1
	PrepareMove
	PrepareVolumes
	SnapshotFound
	CreateInstance
	StartInstance
	JoinCluster
	GetHealthy
	AnnounceNew
	StopNew
	RenameNew
	Promote
	SwitchTraffic
	Settle

	// The steps that act on the old instance.
	CopyAhead
	RouteAway
	WithdrawOld
	DrainOld
	StopOld
	SnapshotOld
	CopyOld
	SuspendOld
	RemoveOldMember
	DeleteOld
	DeleteOldVolumes

	// The steps of an update in place.
	ResizeVolumes
	RestoreName
	Reload
	VerifyReload
	Configure
	StartStopped

	// The steps of Back. Each looks at the instances first, and is skipped if it has nothing to do.
	Demote
	StartOld
	AnnounceOld
	HandBack
	RouteBack
	WithdrawNew
	DrainNew
	RemoveMember
	HaltNew
	KeepData
	RestoreFound
	ReleaseNew
	RestoreData
	ResumeOld
	RouteToOld
	DeleteSnapshot
	DeleteNew
	DeleteVolumes
	ReloadPrevious
	ConfigurePrevious

	// The steps that only a major upgrade has.
	PrepareUpgrade
	Rehearse
	StopStandbys
	StopWriter
	UpgradeData
	SuspendCluster
	AcceptClients
	DeleteUpgraded
	DeleteClones
	RestartOldVersion
	ClearRoles
)
