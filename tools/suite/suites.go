package main

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

// A server is where tests run: the command that sets it up, runs its arguments, and deletes it.
type server struct {
	name  string
	setup []string
}

var (
	memory = server{"memory", nil}
	incus6 = server{"incus6", []string{"env", "HOMELABOPS_IMAGES=^$", "tools/with-lab"}} // each test builds its images
	// Tests in tools/incus7 have no network, so all their images are built first.
	incus7      = server{"incus7", []string{"env", "HOMELABOPS_IMAGES=.", "tools/incus7", "tools/with-lab"}}
	quickIncus7 = server{"incus7", []string{"env", "HOMELABOPS_IMAGES=" + quickImages, "tools/incus7", "tools/with-lab"}}
	withDocker  = server{"incus7", []string{"env", "HOMELABOPS_IMAGES=^(docker|official-probe)/", "tools/incus7", "tools/with-lab"}}
	cluster     = server{"incus6", append(slices.Clone(incus6.setup), "--cluster")}
	host        = server{"host", []string{"tools/with-host"}}
)

// descriptions returns the files that tell the version of the server. They exist only once it has been set up.
func (s server) descriptions() []string {
	if s.name != incus7.name {
		return nil
	}
	cache := cmp.Or(os.Getenv("HOMELABOPS_IMAGE_CACHE"), "/var/cache/homelabops-lab")
	return must(filepath.Glob(filepath.Join(cache, "incus-*", "image.json")))
}

const (
	quickOn7 = `^Test(LabRealServerContract|Official(Readme|Stack|StackIsRepairedImportedAndReturns|PortsOpenOnlyAfterTheGate))$`
	// quickImages are the images of quickOn7.
	quickImages = `^(web|notes|application-heimdall|official-service)/`
	// dependOnCLI are the tests of features that Terraform and OpenTofu implement in their own ways.
	dependOnCLI = `^TestLab(LogShowsEachStep|ImportBlockGivesAnEmptyPlan|MissingAppIsPlannedAgain|SecretsAreOnlyInTheirFiles|` +
		`ConfigurationOfAnImportIsGenerated|InstanceIsMovedFromAnIncusInstance)$`
)

// concurrent has the tests that run with the race detector, by package. It makes a fault table ten times slower.
var (
	concurrent = map[string]string{
		"internal/incus":          ".",
		"internal/registry":       ".",
		"internal/renderer/probe": ".",
		"internal/rollout/lease":  ".",
		"internal/rollout":        `AtTheSameTime|AtOnce|Concurrent|Parallel|Stack|Lock[A-Z]|TwoApps|PerNode`,
	}
	// The race detector needs its own build of Terraform's framework, which is too slow for `make test`.
	concurrentProvider = map[string]string{"internal/provider": `^Test(PlanOfManyApps|ProviderWaitsForTheCLI)`}
)

// suites returns the jobs of each make target.
func suites(code *source) map[string][]*job {
	quick := slices.Concat(
		[]*job{code.check("vet"), code.check("docs-check")},
		code.inMemory(), code.withRaceDetector(concurrent),
	)
	torture := slices.Concat(
		code.tables(),
		slices.DeleteFunc(code.onServer(cluster, `^TestTorture`), named(`^TestTortureOfficial`)),
		code.onServer(incus7, `^TestTorture(Official|KilledRecreate)`),
	)
	for _, j := range torture {
		j.variant = "torture"
	}
	return map[string][]*job{
		"test": slices.Concat(quick, code.onServer(incus6, `^TestSmoke`), code.onServer(quickIncus7, quickOn7)),
		"test-all": inTurns(slices.Concat(quick, code.withRaceDetector(concurrentProvider), withTofu(code),
			code.onServer(cluster, `^Test(Smoke|Lab)`), code.onServer(incus7, `^Test(Official|LabRealServerContract)`))),
		"test-docker": code.onServer(withDocker, `^TestOfficialDocker`),
		"test-tofu":   withTofu(code),
		"torture":     inTurns(torture),
		"test-host":   code.onServer(host, `^TestOnHost`),
	}
}

func withTofu(code *source) []*job {
	jobs := code.onServer(cluster, dependOnCLI)
	for _, j := range jobs {
		j.variant, j.prefix = "tofu", []string{"bash", "-ec", `cli=$(tools/get tofu); TF_ACC_TERRAFORM_PATH=$cli exec tools/with-lab "$@"`, "tofu"}
	}
	return jobs
}

func named(pattern string) func(*job) bool {
	return func(j *job) bool { return slices.ContainsFunc(j.tests, regexp.MustCompile(pattern).MatchString) }
}
