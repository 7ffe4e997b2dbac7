package connect

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// This file reads the configuration of the Incus CLI, so that the setting `remote` connects with the same address and credentials as the CLI.

// cliRemote is the part of a remote in the Incus CLI's config.yml that the provider uses.
type cliRemote struct {
	Addr        string `yaml:"addr"` // one or more addresses, separated by commas
	LastWorking string `yaml:"last_working_address"`
	AuthType    string `yaml:"auth_type"`
	Project     string `yaml:"project"`
	Protocol    string `yaml:"protocol"`
	Public      bool   `yaml:"public"`

	serverDir string // the folder whose config.yml lists the remote; it also holds the server's certificate
	clientDir string // the folder with the user's credentials
}

// applyRemote copies the server's addresses from the CLI remote that s.Remote names. The remote also supplies defaults for the project and the
// credentials.
func (s *Settings) applyRemote() error {
	remote, err := findRemote(s.Remote)
	if err != nil {
		return err
	}
	if remote.Public || !slices.Contains([]string{"", "incus"}, remote.Protocol) {
		return fmt.Errorf("remote %q of the Incus CLI is an image server (%s). Choose a remote that runs instances", s.Remote, remote.Addr)
	}

	addresses := remote.addresses()
	if len(addresses) == 0 {
		return fmt.Errorf("remote %q of the Incus CLI has no address. Add it again with \"incus remote add\"", s.Remote)
	}

	if path, isSocket := strings.CutPrefix(addresses[0], "unix:"); isSocket {
		socket := cliSocket(strings.TrimPrefix(path, "//"))
		if remote.Project != "default" { // "default" doesn't override the project of a socket that is restricted to one
			socket.project = cmp.Or(remote.Project, socket.project)
		}
		s.applySocket(socket)
		return nil
	}

	s.Address = addresses[0]
	s.fallbackAddresses = slices.DeleteFunc(addresses[1:], func(a string) bool { return !strings.HasPrefix(a, "https:") })
	s.Project = cmp.Or(s.Project, remote.Project)
	return s.applyCredentials(remote)
}

// addresses returns the addresses in the order in which the CLI tries them.
func (r cliRemote) addresses() []string {
	all := strings.Fields(strings.ReplaceAll(r.Addr, ",", " "))
	if strings.HasPrefix(r.Addr, "unix:") { // a path may have spaces
		all = strings.Split(r.Addr, ",")
	}
	first := max(slices.Index(all, r.LastWorking), 0)
	return slices.Concat(all[first:], all[:first])
}

// applyCredentials fills the unset credentials from the files that the CLI uses for a remote.
func (s *Settings) applyCredentials(r cliRemote) error {
	s.ServerCertificate = cmp.Or(s.ServerCertificate, pathIfExists(filepath.Join(r.serverDir, "servercerts", s.Remote+".crt")))

	// A client certificate for this remote takes precedence over the user's general one.
	client := filepath.Join(r.clientDir, "clientcerts", s.Remote)
	if pathIfExists(client+".crt") == "" || pathIfExists(client+".key") == "" {
		client = filepath.Join(r.clientDir, "client")
	}
	s.caFile = pathIfExists(client + ".ca")

	if r.AuthType == "oidc" {
		s.OIDCToken = cmp.Or(s.OIDCToken, readAccessToken(filepath.Join(r.clientDir, "oidctokens", s.Remote+".json")))
		if s.OIDCToken == "" {
			return fmt.Errorf("remote %q uses OpenID Connect. Log in with \"incus info %[1]s:\", or set oidc_token", s.Remote)
		}
		return nil
	}

	if s.ClientCertificate == "" && s.ClientKey == "" {
		s.ClientCertificate = pathIfExists(client + ".crt")
		s.ClientKey = pathIfExists(client + ".key")
	}
	return nil
}

// readAccessToken returns the OpenID Connect token of the CLI's last login, or "" if there is none.
func readAccessToken(path string) string {
	var stored struct {
		AccessToken string `json:"access_token"`
	}
	text, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(text, &stored) != nil {
		return ""
	}
	return stored.AccessToken
}

// pathIfExists returns path if the file exists, and "" otherwise.
func pathIfExists(path string) string {
	if _, err := os.Stat(path); err != nil {
		return ""
	}
	return path
}

// findRemote looks for a remote in the user's CLI configuration, and then in the system-wide configuration.
func findRemote(name string) (cliRemote, error) {
	userDirs := cliDirectories()
	if len(userDirs) == 0 {
		return cliRemote{}, errors.New("could not find the configuration of the Incus CLI, because the home directory is unknown. " +
			"Set INCUS_CONF, or use address instead of remote")
	}

	global := cmp.Or(os.Getenv("INCUS_GLOBAL_CONF"), "/etc/incus")
	dirs := append(slices.Clone(userDirs), global)
	known := map[string]cliRemote{}
	for _, dir := range dirs {
		remotes, err := readRemotes(dir)
		if err != nil {
			return cliRemote{}, err
		}
		remote, found := remotes[name]
		if !found {
			maps.Copy(known, remotes)
			continue
		}

		remote.serverDir = dir
		remote.clientDir = dir
		if dir == global {
			// The credentials for a system-wide remote are still the user's. Take the first of the user's folders that exists.
			inUse := slices.IndexFunc(userDirs, func(dir string) bool { return pathIfExists(dir) != "" })
			remote.clientDir = userDirs[max(inUse, 0)]
		}
		return remote, nil
	}

	if name == "local" { // this remote is built into the CLI
		return cliRemote{Addr: "unix://"}, nil
	}
	return cliRemote{}, fmt.Errorf("the configuration of the Incus CLI in %s has no remote %q (found: %s). "+
		"Add it with \"incus remote add\" or choose another remote",
		strings.Join(dirs, " and "), name, cmp.Or(strings.Join(slices.Sorted(maps.Keys(known)), ", "), "none"))
}

// readRemotes returns the remotes in a folder's config.yml, keyed by name. A missing file is not an error.
func readRemotes(dir string) (map[string]cliRemote, error) {
	text, err := os.ReadFile(filepath.Join(dir, "config.yml"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("could not read the configuration of the Incus CLI: %w", err)
	}
	var config struct {
		Remotes map[string]cliRemote `yaml:"remotes"`
	}
	if err := yaml.Unmarshal(text, &config); err != nil {
		return nil, fmt.Errorf("could not read the configuration of the Incus CLI in %s: %w", dir, err)
	}
	return config.Remotes, nil
}

// cliDirectories returns the folders in which the CLI may keep the user's configuration. Incus 7.0.1 moves the configuration from ~/.config/incus to the
// platform's configuration folder.
func cliDirectories() []string {
	if dir := os.Getenv("INCUS_CONF"); dir != "" {
		return []string{dir}
	}
	var dirs []string
	if home, err := os.UserHomeDir(); err == nil {
		dirs = append(dirs, filepath.Join(home, ".config", "incus"))
	}
	if config, err := os.UserConfigDir(); err == nil {
		dirs = append(dirs, filepath.Join(config, "incus"))
	}
	return slices.Compact(dirs)
}
