package connect

import (
	"cmp"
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

// cliConfig is the part of the Incus CLI's config.yml that the provider uses.
type cliConfig struct {
	Remotes map[string]struct {
		Addr     string `yaml:"addr"`
		AuthType string `yaml:"auth_type"`
		Project  string `yaml:"project"`
		Protocol string `yaml:"protocol"`
		Public   bool   `yaml:"public"`
	} `yaml:"remotes"`
}

// takeRemote copies the server address from an Incus CLI remote. The remote also supplies defaults for the project and certificates.
func (s *Settings) takeRemote() error {
	dir, err := cliDirectory()
	if err != nil {
		return err
	}
	text, err := os.ReadFile(filepath.Join(dir, "config.yml"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("could not read the configuration of the Incus CLI: %w", err)
	}
	var config cliConfig
	if err := yaml.Unmarshal(text, &config); err != nil {
		return fmt.Errorf("could not read the configuration of the Incus CLI in %s: %w", dir, err)
	}
	remote, found := config.Remotes[s.Remote]
	switch {
	case !found && s.Remote == "local":
		remote.Addr = "unix://" // "local" is built into the CLI, so config.yml need not list it
	case !found:
		return fmt.Errorf("the configuration of the Incus CLI in %s has no remote %q (found: %s). Add it with \"incus remote add\" or choose another remote", dir, s.Remote, cmp.Or(strings.Join(slices.Sorted(maps.Keys(config.Remotes)), ", "), "none"))
	case remote.Protocol != "" && remote.Protocol != "incus" || remote.Public:
		return fmt.Errorf("remote %q of the Incus CLI is an image server (%s). Choose a remote that runs instances", s.Remote, remote.Addr)
	}
	s.Address = remote.Addr
	if strings.HasPrefix(remote.Addr, "unix:") {
		s.Address = cliSocket(strings.TrimPrefix(strings.TrimPrefix(remote.Addr, "unix:"), "//"))
	}
	if s.Project == "" {
		s.Project = remote.Project
	}
	if !strings.HasPrefix(s.Address, "https:") {
		return nil
	}
	if remote.AuthType == "oidc" && s.OIDCToken == "" {
		return fmt.Errorf("remote %q uses OpenID Connect. Set oidc_token", s.Remote)
	}
	for _, file := range []struct {
		to   *string
		name string
		also string // the other half of the key pair; if the user has set it, don't use the CLI's file
	}{
		{&s.ClientCertificate, "client.crt", s.ClientKey},
		{&s.ClientKey, "client.key", s.ClientCertificate},
		{&s.ServerCertificate, filepath.Join("servercerts", s.Remote+".crt"), ""},
	} {
		path := filepath.Join(dir, file.name)
		if _, err := os.Stat(path); *file.to == "" && file.also == "" && err == nil {
			*file.to = path
		}
	}
	return nil
}

func cliDirectory() (string, error) {
	if dir := os.Getenv("INCUS_CONF"); dir != "" {
		return dir, nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("could not find the configuration of the Incus CLI: %w. Set INCUS_CONF, or use address instead of remote", err)
	}
	return filepath.Join(home, ".config", "incus"), nil
}

// cliSocket returns the URL of the socket that the Incus CLI would use, or "" for the default. The remote's own socket path, if given,
// takes precedence over INCUS_SOCKET and INCUS_DIR.
func cliSocket(named string) string {
	switch {
	case named != "":
		return "unix://" + named
	case os.Getenv("INCUS_SOCKET") != "":
		return "unix://" + os.Getenv("INCUS_SOCKET")
	case os.Getenv("INCUS_DIR") != "":
		return "unix://" + filepath.Join(os.Getenv("INCUS_DIR"), "unix.socket")
	}
	return ""
}
