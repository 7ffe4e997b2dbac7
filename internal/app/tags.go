package app

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// TagPrefix is the prefix of all tags. A tag is a configuration key in which the provider stores its own data on an Incus object.
const TagPrefix = "user.homelab-ops."

// Keys of the tags. Tags and object names are all that the next apply needs to recover from a crash.
const (
	KeyApp        = TagPrefix + "app"
	KeyProject    = TagPrefix + "project" // only for endpoints, because several projects may share a network
	KeyWritten    = TagPrefix + "written" // only for endpoints: a counter; changing it makes Incus apply the network forward again
	KeyType       = TagPrefix + "type"
	KeyReplica    = TagPrefix + "replica"
	KeyGeneration = TagPrefix + "generation"
	KeyImage      = TagPrefix + "image"
	KeyDownloaded = TagPrefix + "downloaded" // "true" if the server downloaded the image for the App
	KeyDigest     = TagPrefix + "digest"     // for a container image: its digest in the registry, if known
	KeyVersion    = TagPrefix + "version"
	KeyRejected   = TagPrefix + "rejected"    // the digest of the build that a return to a restore point has left for this one
	KeyOwnVersion = TagPrefix + "own-version" // "true" if the build of a followed tag has told KeyVersion, so that no argument changes it
	KeySpec       = TagPrefix + "spec"
	KeyInPlace    = TagPrefix + "in-place"
	KeyPhase      = TagPrefix + "phase"
	KeyUses       = TagPrefix + "uses"      // <upstream>=<App> pairs, such as "cache=valkey,db=postgres"
	KeyUpstreams  = TagPrefix + "upstreams" // the upstream replicas that the instance is configured to use, as JSON
	KeyLoading    = TagPrefix + "loading"   // pending value of KeyUpstreams; removed when the update is complete
	KeyBinding    = TagPrefix + "binding"   // settings from which the reloadable files are generated, as JSON; see renderer.Binding
	KeyTerm       = TagPrefix + "term"
	KeyFloating   = TagPrefix + "floating"  // VRRP address with prefix length, and router ID
	KeyRun        = TagPrefix + "run"       // ID of the apply that created the new instance, or resumed its rollout
	KeyNICs       = TagPrefix + "nics"      // comma-separated names of the NICs that the provider copied from profiles
	KeyArguments  = TagPrefix + "arguments" // the user's configuration, for imports, the data source and the health checks of upstreams
	KeyVolume     = TagPrefix + "volume"    // for custom volumes: key in the resource's volumes argument
	KeyRetain     = TagPrefix + "retain"    // for custom volumes: "false" if the volume is deleted with the App
	KeyCopyOf     = TagPrefix + "copy-of"   // for custom volumes that were copied from another pool or node: location of the original
	KeySuspension = TagPrefix + "held"      // for suspended instances: their previous settings, as JSON; see inventory.Suspension
	KeyFound      = TagPrefix + "found"     // for a replica's first instance: name of the volume snapshot taken before the instance first started
	KeyDemoted    = TagPrefix + "demoted"   // "true" if the provider has turned an active instance back into a candidate
	KeyCreating   = TagPrefix + "creating"  // for the App's first instance: "true" until the whole App has been created
)

// Keys of the tags about starts and stops. An instance without them has the defaults.
const (
	KeyStopTimeout = TagPrefix + "stop-timeout" // the argument stop_timeout, in seconds
	KeyRestartsOff = TagPrefix + "paused"       // restarts are off for a stop, or until a commit: the instance's previous boot.autorestart, or "unset"
	KeyStartup     = TagPrefix + "startup"      // seconds from the instance's first start until it was healthy
	KeyOrder       = TagPrefix + "order"        // <key>=<value> pairs: the boot.* keys that the provider has derived from upstreams
)

// KeyRestarting is on an instance while `homelabops restart` has taken it out of service.
const KeyRestarting = TagPrefix + "restarting"

// KeyHalted is on an instance that `running = false` has stopped: its previous boot.autostart, or "unset".
const KeyHalted = TagPrefix + "halted"

// KeyFirstImage is on the first instance of a service's replica: the name of the image from which it was created, as the user wrote it.
const KeyFirstImage = TagPrefix + "first-image"

// KeyHandover is how long the update that created an instance took from the stop of the old one to the start of the new one, such as "1.2s".
const KeyHandover = TagPrefix + "handover"

// What the health gate of an instance has put up with. The gate of its successor does so too.
const (
	KeyUnanswered = TagPrefix + "unanswered" // it has never listened on the port that the provider has guessed
	KeyRetried    = TagPrefix + "retried"    // it has exited before it became healthy
)

// KeyHealth has the health check and the ports of an instance's image, as JSON. Without it, the image has none or they are unknown.
const KeyHealth = TagPrefix + "health"

// KeyPages has what the ports of an instance have last answered to an apply; see page.Pages.
const KeyPages = TagPrefix + "pages"

// KeyStableName is "true" if the argument stable_name is the only reason why an App's instances keep their names.
const KeyStableName = TagPrefix + "stable-name"

// KeyFirstRun is the ID of the apply that created an instance, if another apply has resumed its rollout and replaced KeyRun.
const KeyFirstRun = TagPrefix + "first-run"

// Keys of the tags of a rollout of several Apps. Both values identify the rollout.
const (
	KeyPending   = TagPrefix + "pending"   // the rollout that created the instance may still roll back
	KeyCommitted = TagPrefix + "committed" // that rollout is committed, for all its Apps
)

// Phase is the stage of an instance or a custom volume between creation and promotion.
type Phase string

// Phases. A replaced instance keeps the phase Active. If a replica has several active instances, the newest generation serves.
const (
	Candidate Phase = "candidate" // created, but not in service yet
	Active    Phase = "active"    // put into service
	Copying   Phase = "copying"   // for volumes: the copy may be incomplete
)

// Tags are the metadata that the provider stores in an instance's configuration.
type Tags struct {
	App        string
	Type       string
	Replica    string
	Generation int
	Image      string // fingerprint of its image
	Version    string // software version; empty if unknown
	Spec       string // hash of the settings that can change only by replacing the instance
	InPlace    string // hash of the settings that can be updated in place
	Phase      Phase
	Term       int64 // sequence number of the App's lock when the instance was created; 0 for none

	OwnVersion bool        // see KeyOwnVersion; not included in the result of Tags.Config
	Digest     string      // see KeyDigest; not included in the result of Tags.Config
	Restored   string      // see KeyRestored; not included in the result of Tags.Config
	Upgrade    UpgradeRole // role in a major upgrade; not included in the result of Tags.Config
}

// Config returns the tags as configuration keys.
func (t Tags) Config() map[string]string {
	config := map[string]string{
		KeyFormat:     FormatTag,
		KeyApp:        t.App,
		KeyType:       t.Type,
		KeyReplica:    t.Replica,
		KeyGeneration: strconv.Itoa(t.Generation),
		KeyImage:      t.Image,
		KeyVersion:    t.Version,
		KeySpec:       t.Spec,
		KeyInPlace:    t.InPlace,
		KeyPhase:      string(t.Phase),
	}
	if t.Term != 0 {
		config[KeyTerm] = strconv.FormatInt(t.Term, 10)
	}
	return config
}

// ParseTags reads the tags from an instance's configuration, in any format. ok is false if the instance doesn't belong to the provider. Invalid
// tags count as repaired; see InvalidTags. The only error is ErrNewerFormat.
func ParseTags(config map[string]string) (tags Tags, ok bool, err error) {
	if config[KeyApp] == "" {
		return Tags{}, false, nil
	}
	config = InCurrentFormat(config)
	if invalid := InvalidTags(config); len(invalid) > 0 {
		config = maps.Clone(config)
		for _, tag := range invalid {
			config[tag.Key] = tag.Right
		}
	}
	tags = Tags{
		App: config[KeyApp], Type: config[KeyType], Replica: config[KeyReplica], Image: config[KeyImage],
		Version: config[KeyVersion], Spec: config[KeySpec], InPlace: config[KeyInPlace], Phase: Phase(config[KeyPhase]),
		Digest: config[KeyDigest], Restored: config[KeyRestored], Upgrade: UpgradeRole(config[KeyUpgrade]),
	}
	tags.OwnVersion = config[KeyOwnVersion] != ""
	tags.Generation, _ = strconv.Atoi(config[KeyGeneration])
	tags.Term, _ = strconv.ParseInt(config[KeyTerm], 10, 64) // 0 if there is none
	return tags, true, CheckFormatTag("App "+strconv.Quote(tags.App), config)
}

// IsReservedKey reports whether a configuration key is reserved for the provider, so that users can't set it.
func IsReservedKey(key string) bool { return strings.HasPrefix(key, TagPrefix) }

// IsLimit reports whether a configuration key is a limit, which Incus changes without a restart.
func IsLimit(key string) bool { return strings.HasPrefix(key, "limits.") }

// UsesTag formats the value of KeyUses. apps maps upstream names to App names.
func UsesTag(apps map[string]string) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(apps)) {
		pairs = append(pairs, name+"="+apps[name])
	}
	return strings.Join(pairs, ",")
}

// Uses returns the Apps that an instance depends on, keyed by upstream name.
func Uses(config map[string]string) map[string]string {
	apps := map[string]string{}
	for pair := range strings.SplitSeq(InCurrentFormat(config)[KeyUses], ",") {
		if name, other, ok := strings.Cut(pair, "="); ok {
			apps[name] = other
		}
	}
	return apps
}

// KeyImageConfig has what the registry has said about the image of an instance, packed. Incus keeps only a part of that.
const KeyImageConfig = TagPrefix + "image-config"

// KeyImageVariables lists the environment.* keys that correct the server's copy of the image, with spaces between them.
const KeyImageVariables = TagPrefix + "image-variables"

// KeyRenaming is on each volume of a workload while that gets another name. It has both names, and the new name of the volume.
const KeyRenaming = TagPrefix + "renaming"
