package provider

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func builtInRemotes() map[string]plan.ImageRemote {
	return map[string]plan.ImageRemote{
		"images": {Server: "https://images.linuxcontainers.org", Protocol: "simplestreams"},
		"docker": {Server: "https://docker.io", Protocol: "oci"},
		"ghcr":   {Server: "https://ghcr.io", Protocol: "oci"},
		"quay":   {Server: "https://quay.io", Protocol: "oci"},
	}
}

var remoteName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// imageRemotes merges the configured image servers with the built-in ones. Values that aren't known yet are left empty.
func imageRemotes(ctx context.Context, configured types.Map, readCertificate func(string) (string, error)) (map[string]plan.ImageRemote, diag.Diagnostics) {
	all := builtInRemotes()
	var diags diag.Diagnostics
	if configured.IsNull() || configured.IsUnknown() {
		return all, nil
	}
	for name, element := range configured.Elements() {
		at := path.Root("image_remotes").AtMapKey(name)
		object, ok := element.(types.Object)
		if !ok || object.IsNull() || object.IsUnknown() {
			continue
		}
		var one imageRemoteModel
		diags.Append(object.As(ctx, &one, objectOptions)...)
		if !remoteName.MatchString(name) {
			diags.AddAttributeError(at, "Invalid image remote", fmt.Sprintf("%q is not a valid name for an image remote. Use letters, digits, dots, dashes and underscores, and begin with a letter or digit.", name))
			continue
		}
		if !one.Server.IsUnknown() {
			if err := checkImageServer(one.Server.ValueString(), one.Protocol.IsUnknown() || one.Protocol.ValueString() == "oci"); err != nil {
				diags.AddAttributeError(at.AtName("server"), "Invalid image remote", sentence.Of(err))
				continue
			}
		}
		remote := plan.ImageRemote{Server: one.Server.ValueString(), Protocol: one.Protocol.ValueString()}
		if remote.Protocol == "" {
			remote.Protocol = "simplestreams"
		}
		certificate, err := readCertificate(one.Certificate.ValueString())
		if err != nil {
			diags.AddAttributeError(at.AtName("certificate"), "Invalid image remote", sentence.Of(err))
		}
		if certificate != "" && remote.Protocol == "simplestreams" && !one.Protocol.IsUnknown() {
			diags.AddAttributeError(at.AtName("certificate"), "Invalid image remote", `certificate requires protocol = "incus" or "oci". `+
				`For "simplestreams", remove this argument and add the certificate to the trusted certificates of the Incus server's operating system.`)
		}
		if argument.IsSet(one.Username) && remote.Protocol != "oci" && !one.Protocol.IsUnknown() {
			diags.AddAttributeError(at.AtName("username"), "Invalid image remote", fmt.Sprintf("username and password require protocol = \"oci\", but protocol is %q. Set protocol, or remove username and password.", remote.Protocol))
		}
		remote.Certificate, remote.Username, remote.Password = certificate, one.Username.ValueString(), one.Password.ValueString()
		remote.ServerLogsIn = remote.Username != "" && !one.SendLogin.ValueBool()
		all[name] = remote
	}
	return all, diags
}

// checkImageServer returns an error if text is not the URL of an image server. Only a container registry may use plain HTTP.
func checkImageServer(text string, registry bool) error {
	if strings.Contains(text, "@") {
		return errors.New("the URL contains credentials, which would appear in errors: move them to the arguments `username` and `password`")
	}
	switch u, err := url.Parse(text); {
	case err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http":
		return fmt.Errorf("%q is not a server URL. Use https:// and the host", text)
	case u.Scheme == "http" && !registry:
		return fmt.Errorf("%q is not encrypted. Use https://", text)
	}
	return nil
}
