//go:build linux

package image

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/tool"
)

// keyring is the file with the signing keys of the Debian archive. Every Debian system has it.
const keyring = "/usr/share/keyrings/debian-archive-keyring.gpg"

// aptRoot is a separate apt directory for one Debian suite. No packages are installed in it, so that apt downloads all
// dependencies. It uses this machine's package mirror, but doesn't change this machine's own apt.
type aptRoot struct {
	directory string
	suite     string
}

// unneeded matches packages that only maintainer scripts need. These scripts are not run, so the packages can be
// omitted, which halves the size of images.
var unneeded = regexp.MustCompile(`^(perl|perl-base|libperl.*|perl-modules.*|libgdbm.*|debconf.*|cdebconf.*|adduser|passwd|login.*|` +
	`init-system-helpers|dpkg|tar|ucf|sensible-utils|lsb-base|sysvinit-utils|libdb5.*|libsemanage.*|base-passwd|libpam.*|libaudit.*|` +
	`gcc-.*-base|libsystemd-shared|systemd.*|iproute2|libbpf.*|libelf.*)$`)

// newAptRoot creates an aptRoot for the suite of a recipe in the cache. It downloads the suite's package index if the
// last download is more than an hour old.
func newAptRoot(ctx context.Context, cache string, recipe Recipe) (aptRoot, error) {
	suite := recipe.Suite
	directory := filepath.Join(cache, "apt-"+suite)
	if recipe.Experimental != "" {
		directory += "-" + recipe.Name
	}

	root := aptRoot{directory: directory, suite: suite}
	targets, err := machineTargets(ctx)
	if err != nil {
		return root, err
	}
	sources, err := aptSources(targets, suite)
	if err != nil {
		return root, err
	}
	for _, part := range []string{
		"etc/apt/apt.conf.d", "etc/apt/preferences.d", "etc/apt/sources.list.d", "etc/apt/trusted.gpg.d", "var/lib/apt/lists/partial",
		"var/lib/dpkg", "var/cache/apt/archives/partial", "var/log/apt",
	} {
		if err := os.MkdirAll(filepath.Join(directory, part), 0o755); err != nil {
			return root, err
		}
	}
	if err := os.WriteFile(filepath.Join(directory, "etc/apt/sources.list.d/lab.sources"), []byte(sources), 0o644); err != nil {
		return root, err
	}
	if err := os.WriteFile(filepath.Join(directory, "var/lib/dpkg/status"), nil, 0o644); err != nil {
		return root, err
	}
	if err := os.WriteFile(root.configuration(), []byte(aptConfiguration), 0o644); err != nil {
		return root, err
	}
	if err := root.addExperimental(targets, recipe.Experimental); err != nil {
		return root, err
	}
	stamp := filepath.Join(directory, "updated")
	if info, err := os.Stat(stamp); err == nil && time.Since(info.ModTime()) < time.Hour {
		return root, nil
	}
	if _, err := root.run(ctx, "update"); err != nil {
		return root, err
	}
	return root, os.WriteFile(stamp, nil, 0o644)
}

// addExperimental gives the packages of a pattern the same priority in all suites, so that their newest version wins.
func (a aptRoot) addExperimental(targets, pattern string) error {
	if pattern == "" {
		return nil
	}
	sources, err := aptSources(targets, "experimental")
	if err != nil {
		return err
	}

	pin := fmt.Sprintf("Package: %s\nPin: version *\nPin-Priority: 995\n", pattern)
	return errors.Join(
		os.WriteFile(filepath.Join(a.directory, "etc/apt/sources.list.d/experimental.sources"), []byte(sources), 0o644),
		os.WriteFile(filepath.Join(a.directory, "etc/apt/preferences.d/experimental"), []byte(pin), 0o644))
}

// aptSources returns the content of an apt sources file for a suite. For RELEASE-security and RELEASE-backports, which don't
// contain all packages, the file also includes RELEASE.
func aptSources(targets, suite string) (string, error) {
	mirror, err := chooseMirror(targets, "/debian")
	if err != nil {
		return "", err
	}
	release, _, partial := strings.Cut(suite, "-")
	sources := aptSource(mirror, release)
	if strings.HasSuffix(suite, securitySuffix) {
		if mirror, err = chooseMirror(targets, "/debian-security"); err != nil {
			return "", err
		}
	}
	if partial {
		sources += "\n" + aptSource(mirror, suite)
	}
	return sources, nil
}

// securitySuffix marks a suite with security updates.
const securitySuffix = "-security"

func aptSource(mirror, suite string) string {
	return fmt.Sprintf("Types: deb\nURIs: %s\nSuites: %s\nComponents: main\nTargets: Packages\nSigned-By: %s\n", mirror, suite, keyring)
}

// machineTargets returns the package sources of the machine's own apt, as lines of "URI component".
func machineTargets(ctx context.Context) (string, error) {
	// Without --no-release-info, the list is empty before the first `apt-get update`.
	output, err := exec.CommandContext(ctx, "apt-get", "indextargets", "--no-release-info", "--format", "$(REPO_URI) $(COMPONENT)", "Created-By: Packages").Output()
	if err != nil {
		return "", fmt.Errorf("read apt's package sources (images can only be built on Debian): %w", err)
	}
	return string(output), nil
}

// chooseMirror returns the first repository whose URI ends in path: /debian for releases, /debian-security for security
// updates. targets contains lines of "URI component".
func chooseMirror(targets, path string) (string, error) {
	for line := range strings.Lines(targets) {
		fields := strings.Fields(line)
		if len(fields) == 2 && fields[1] == "main" && strings.HasSuffix(strings.TrimRight(fields[0], "/"), path) {
			return fields[0], nil
		}
	}
	return "", fmt.Errorf("apt has no package source that ends in %s and has the component main: add one", path)
}

// aptConfiguration overrides apt settings that this machine may have, for example if it is based on a Debian container image.
// Compressed indexes without caches would make apt three times slower, and hooks would modify this machine.
const aptConfiguration = `#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
#clear DPkg::Post-Invoke;
Acquire::GzipIndexes "false";
Dir::Cache::pkgcache "pkgcache.bin";
Dir::Cache::srcpkgcache "srcpkgcache.bin";
`

func (a aptRoot) configuration() string { return filepath.Join(a.directory, "lab.conf") }

func (a aptRoot) archives() string { return filepath.Join(a.directory, "var/cache/apt/archives") }

func (a aptRoot) run(ctx context.Context, arguments ...string) (string, error) {
	options := []string{
		"-c", a.configuration(), "-qq", "-y", "--no-install-recommends", "-o", "Dir=" + a.directory, "-o", "Dir::Etc=" + filepath.Join(a.directory, "etc/apt"),
		"-o", "Dir::State::status=" + filepath.Join(a.directory, "var/lib/dpkg/status"),
		"-o", "APT::Default-Release=" + a.suite, // apt otherwise ignores backports
		"-o", "APT::Sandbox::User=root", "-o", "APT::Install-Recommends=false", "-o", "Acquire::Languages=none", "-o", "Acquire::Retries=3",
	}
	command := exec.CommandContext(ctx, "apt-get", append(options, arguments...)...)
	// SIGTERM lets apt remove its locks and stop its download processes.
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) }
	command.WaitDelay = 5 * time.Second
	command.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive", "LC_ALL=C")
	var output, errorOutput strings.Builder
	command.Stdout, command.Stderr = &output, &errorOutput
	if err := command.Run(); err != nil {
		return "", fmt.Errorf("apt-get %s (suite %s): %w: %s", strings.Join(arguments, " "), a.suite, err, strings.TrimSpace(errorOutput.String()))
	}
	return output.String(), nil
}

// fetch downloads packages with their dependencies. It returns the paths of the .deb files, and the first package's version. It omits
// dependencies that match the regexp `unneeded` or one of the patterns in `without`.
func (a aptRoot) fetch(ctx context.Context, packages, without []string) (files []string, version string, err error) {
	// --print-uris doesn't list cached packages, so use an empty cache.
	empty := filepath.Join(a.directory, "empty")
	if err := os.MkdirAll(filepath.Join(empty, "partial"), 0o755); err != nil {
		return nil, "", err
	}
	list, err := a.run(ctx, slices.Concat([]string{"-o", "Dir::Cache::archives=" + empty, "--print-uris", "install"}, packages)...)
	if err != nil {
		return nil, "", err
	}
	if _, err := a.run(ctx, slices.Concat([]string{"--download-only", "install"}, packages)...); err != nil {
		return nil, "", err
	}
	for line := range strings.Lines(list) {
		// Format: 'URI' name_version_architecture.deb size hash
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		name, rest, found := strings.Cut(fields[1], "_")
		if !found {
			return nil, "", fmt.Errorf("unexpected package file %q from apt", fields[1])
		}

		file := filepath.Join(a.archives(), fields[1])
		switch {
		case name == packages[0]:
			full, _, _ := strings.Cut(rest, "_")
			version = upstreamVersion(full)
			files = slices.Insert(files, 0, file) // tar can replace its links with the folders of a dependency, but not the reverse
		case slices.Contains(packages, name), !unneeded.MatchString(name) && !matchesOne(without, name):
			files = append(files, file)
		}
	}
	if version == "" {
		return nil, "", fmt.Errorf("apt didn't download package %s from suite %s", packages[0], a.suite)
	}
	return files, version, nil
}

// withNewer replaces the files of some packages with those of other suites; see Recipe.Newer.
func (b Builder) withNewer(ctx context.Context, files []string, suites map[string]string) ([]string, error) {
	for name, suite := range suites {
		apt, err := newAptRoot(ctx, b.cache(), Recipe{Suite: suite})
		if err != nil {
			return nil, err
		}
		newer, _, err := apt.fetch(ctx, []string{name}, []string{"*"})
		if err != nil {
			return nil, err
		}

		files = slices.DeleteFunc(files, func(file string) bool { return strings.HasPrefix(filepath.Base(file), name+"_") })
		files = append(files, newer...)
	}
	return files, nil
}

// matchesOne reports whether the name matches one of the patterns (see path.Match).
func matchesOne(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matched, err := path.Match(pattern, name)
		return err == nil && matched
	})
}

// upstreamVersion returns the software's own version from a Debian version: without epoch, Debian revision and
// repacking suffix. apt writes the colon after an epoch as %3a.
func upstreamVersion(debian string) string {
	if _, rest, found := strings.Cut(debian, "%3a"); found {
		debian = rest
	}
	if dash := strings.LastIndexByte(debian, '-'); dash > 0 {
		debian = debian[:dash]
	}
	debian, _, _ = strings.Cut(debian, "+")
	debian, _, _ = strings.Cut(debian, "~")
	return debian
}

// unpack extracts package files without running maintainer scripts.
func unpack(ctx context.Context, files []string, root string) error {
	const script = `set -e; root=$1; shift; for file; do
dpkg-deb --fsys-tarfile "$file" | tar -x --keep-directory-symlink -C "$root" --exclude=./usr/share/doc --exclude=./usr/share/man \
  --exclude=./usr/share/locale --exclude=./usr/share/lintian --exclude=./usr/share/info
done`
	command := exec.CommandContext(ctx, "bash", slices.Concat([]string{"-o", "pipefail", "-c", script, "unpack", root}, files)...)
	if output, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("unpack packages: %w: %s", err, output)
	}
	if output, err := tool.Command(ctx, "ldconfig", "-r", root).CombinedOutput(); err != nil {
		return fmt.Errorf("create library cache: %w: %s", err, output)
	}
	return nil
}
