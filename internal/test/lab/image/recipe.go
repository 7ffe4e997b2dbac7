//go:build linux

package image

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
)

// Recipe describes an image. Its fields are part of the image's cache key.
type Recipe struct {
	Name        string // first part of the image's aliases
	Version     string // defaults to the version of Packages[0]
	Description string
	Suite       string   // Debian suite of the packages, such as "trixie"; "trixie-security" includes security updates
	Packages    []string // installed with their dependencies; the first one determines the version
	Without     []string `json:",omitempty"` // patterns of dependencies to omit
	Remove      []string `json:",omitempty"` // patterns of unneeded files, relative to the root
	Users       []User   // users that maintainer scripts would create
	Directories []Directory
	Files       map[string]string // content by path
	Links       map[string]string `json:",omitempty"` // target by path; replaces existing files
	Webserver   bool              // adds the test web server as /usr/local/bin/webserver
	Standin     string            `json:",omitempty"` // adds a substitute for this software as /usr/local/bin/NAME
	Notes       bool              `json:",omitempty"` // adds the notes application as /usr/local/bin/notes
	Application bool              `json:",omitempty"` // adds the test program /usr/local/bin/application
	Service     string            // shell script that runs the service; restarted when it exits
	StopSignal  string            // signal that stops the service gracefully
	// Experimental is a pattern of packages that come from Debian's experimental suite, if they are newer there.
	Experimental string `json:",omitempty"`
	// Newer has the suites of some packages that replace those of Suite. They are added without their dependencies.
	Newer map[string]string `json:",omitempty"`
	// Companion is a shell script that controls a second program. Init calls it with `start`, and again whenever the program
	// exits. At shutdown, init calls it with `stop` before stopping the service.
	Companion string `json:",omitempty"`
	// Kubernetes lists the Kubernetes programs to add to /usr/local/bin. Version selects their release.
	Kubernetes []string `json:",omitempty"`
	// SimulatedKubelet, if set, adds kubernetes/kubelet.go as /usr/local/bin/kubelet.
	SimulatedKubelet bool `json:",omitempty"`
	// Complete makes this a whole Debian, instead of single packages on BusyBox.
	Complete bool `json:",omitempty"`
	// Offered lists the packages that an instance of a complete Debian can install.
	Offered []string `json:",omitempty"`
	// Systemd, if set with Complete, makes systemd the init, in place of the lab's init and Service.
	Systemd bool `json:",omitempty"`
	// Module, if set, is a Go program (PACKAGE@VERSION) to install in /usr/bin. BuildAll skips such images, because they take minutes.
	Module string `json:",omitempty"`
	// GoPrograms are Go programs (PACKAGE@VERSION) to compile into /usr/local/bin, by name. Unlike with Module, their go.mod may have replacements.
	GoPrograms map[string]string `json:",omitempty"`
	// Conda, if set, is a program of conda-forge (NAME=VERSION) to install in /usr/bin. Only BuildMatching builds such an image.
	Conda string `json:",omitempty"`
	// NPM, if set, is a package of npm (NAME@VERSION) to install in /usr/src/NAME. Only BuildMatching builds such an image.
	NPM string `json:",omitempty"`
	// LocaleArchive, if set, is the file into which the locale en_US.UTF-8 is compiled. See withLocale.
	LocaleArchive string `json:",omitempty"`
	// Official, if set, makes this a container image for the lab's registry, without init and Service.
	Official *Official `json:",omitempty"`
}

// User is a system user, with a group of the same name and id.
type User struct {
	Name string
	ID   int
	Home string
}

// Directory is a directory that a package needs at run time.
type Directory struct {
	Path string
	User int
	Mode uint32
}

// Alias returns the name that tests use for the image: NAME/VERSION, or NAME/SUITE if the recipe has no version. An
// image with the alias NAME/SUITE usually also has the alias NAME/VERSION.
func (r Recipe) Alias() string {
	if r.Version != "" {
		return r.Name + "/" + r.Version
	}
	return r.Name + "/" + r.Suite
}

// OnRequest reports whether the image needs a package manager that `make setup` does not install.
func (r Recipe) OnRequest() bool {
	return r.Conda != "" || r.NPM != ""
}

// key returns a hash of the recipe and of all embedded files that the image is built from.
func (r Recipe) key() string {
	hash := sha256.New()
	if err := json.NewEncoder(hash).Encode(r); err != nil {
		panic(err) // can't fail for strings and numbers
	}
	for _, name := range skeleton {
		content, err := skeletonFiles.ReadFile("rootfs/" + name)
		if err != nil {
			panic(err) // embedded, so it exists
		}
		fmt.Fprintf(hash, "%s %d\n%s", name, len(content), content)
	}
	if r.Webserver {
		hash.Write(webserverSource)
	}
	if r.Notes {
		hash.Write(notesSource)
	}
	if r.SimulatedKubelet {
		hash.Write(kubeletSource)
	}
	if r.Application {
		hash.Write(applicationSource)
	}
	if r.Standin != "" {
		for _, name := range standinFiles {
			fmt.Fprintf(hash, "%s %d\n%s", name, len(standinSource(name)), standinSource(name))
		}
	}
	if r.Complete {
		fmt.Fprintf(hash, "%s %q\n", addPackages, seeds)
	}
	fmt.Fprintf(hash, "builder %d\n", builderVersion)
	return fmt.Sprintf("%x", hash.Sum(nil))[:12]
}

// builderVersion must be increased if the builder produces a different image from the same recipe.
const builderVersion = 1

// Find returns the recipe with this alias.
func Find(alias string) (Recipe, error) {
	known := make([]string, 0, 32)
	for _, recipe := range Recipes() {
		if recipe.Alias() == alias {
			return recipe, nil
		}
		known = append(known, recipe.Alias())
	}
	return Recipe{}, fmt.Errorf("unknown image %q; available images: %q", alias, known)
}
