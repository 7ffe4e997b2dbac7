//go:build linux

package image

import (
	"fmt"
	"slices"
)

// phpApplications returns the recipes for WordPress and MediaWiki, each in the versions of Debian 12 and 13, and for the MariaDB that WordPress
// needs.
func phpApplications() []Recipe {
	bookworm, trixie := php{suite: "bookworm", version: "8.2"}, php{suite: "trixie", version: "8.4"}
	return []Recipe{bookworm.wordPress("6.1"), trixie.wordPress("6.8"), bookworm.mediaWiki("1.39"), trixie.mediaWiki("1.43"), singleMariaDB()}
}

// php identifies a Debian suite and its PHP version. Its methods return recipes for the PHP applications of that suite.
type php struct{ suite, version string }

// apache returns the recipe for an image that serves the Debian package name with Apache and the given PHP extensions. It imitates the Apache
// variant of https://github.com/docker-library/php.
func (p php) apache(name, tag string, extensions ...string) Recipe {
	settings := "zend_extension=opcache\ndisplay_errors=Off\nlog_errors=On\n"
	for _, extension := range extensions {
		settings += "extension=" + extension + "\n"
	}
	return Recipe{
		Name: "official-" + name, Version: tag, Suite: p.suite, Description: "Debian's " + name + " with Apache",
		Packages: []string{name, "libapache2-mod-php", "php-xml"},
		Without:  []string{"apache2", "apache2-data", "apache2-utils", "*-perl", "libjs-*", "libmagic-mgc", "procps", "usrmerge"},
		Users:    []User{{Name: "www-data", ID: 33, Home: "/var/www"}},
		Files: map[string]string{
			"/etc/apache2/apache2.conf":                  fmt.Sprintf(apacheConfig, p.version),
			"/etc/php/" + p.version + "/apache2/php.ini": settings,
			"/etc/php/" + p.version + "/cli/php.ini":     settings,
		},
		Links: map[string]string{"/usr/bin/php": "php" + p.version, "/var/www/html": "/usr/share/" + name},
		Official: &Official{
			Repository: "library/" + name, Tag: tag, Busybox: true,
			Config: Config{
				Cmd: []string{"apache2-foreground"}, Env: []string{defaultPath}, WorkingDir: "/var/www/html", StopSignal: "SIGWINCH",
				ExposedPorts: map[string]struct{}{"80/tcp": {}},
			},
			Programs: map[string]string{"/usr/local/bin/apache2-foreground": "#!/bin/sh\nrm -f /run/apache2.pid\nexec apache2 -DFOREGROUND\n"},
		},
	}
}

// apacheConfig is the format string for apache2.conf. Its argument is the PHP version.
const apacheConfig = `LoadModule mpm_prefork_module /usr/lib/apache2/modules/mod_mpm_prefork.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
LoadModule dir_module /usr/lib/apache2/modules/mod_dir.so
LoadModule php_module /usr/lib/apache2/modules/libphp%s.so
ServerName localhost
Listen 80
User www-data
Group www-data
DefaultRuntimeDir /run
PidFile /run/apache2.pid
ErrorLog /dev/stderr
DocumentRoot /var/www/html
DirectoryIndex index.php
<Files *.php>
	SetHandler application/x-httpd-php
</Files>
`

// wordPress returns the recipe for WordPress without a theme. It reads the same database variables as
// https://github.com/docker-library/wordpress. Unlike that image, it doesn't copy the code to a volume, so a new image updates the code.
func (p php) wordPress(tag string) Recipe {
	recipe := p.apache("wordpress", tag, "ctype", "mysqlnd", "mysqli", "xml")
	recipe.Without = append(recipe.Without, "mariadb-*",
		"php*-gd", "libgd3", "fonts-*", "libabsl*", "libaom*", "libdav1d*", "libgav1*", "libheif*", "librav1e*", "libsvtav1*", "libx11*", "libx265*")
	recipe.Remove = []string{"usr/share/wordpress/wp-*/js/*/*"} // only browsers need these
	recipe.Directories = []Directory{{Path: "/usr/share/wordpress/wp-content/uploads", User: 33, Mode: 0o755}}
	recipe.Files["/usr/share/wordpress/wp-config.php"] = `<?php
foreach (['DB_HOST', 'DB_NAME', 'DB_USER', 'DB_PASSWORD'] as $name) {
	define($name, getenv("WORDPRESS_$name"));
}
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
$table_prefix = 'wp_';
require_once ABSPATH . 'wp-settings.php';
`
	return recipe
}

// mediaWiki returns the recipe for MediaWiki with support for PostgreSQL, and without extensions, skins or translations. MediaWiki reads its
// settings from /etc/mediawiki/LocalSettings.php.
func (p php) mediaWiki(tag string) Recipe {
	recipe := p.apache("mediawiki", tag, "calendar", "ctype", "dom", "fileinfo", "iconv", "intl", "mbstring", "pgsql", "xml", "xmlreader")
	recipe.Packages = append(recipe.Packages, "php-pgsql")
	recipe.Directories = []Directory{{Path: "/var/cache/mediawiki", User: 33, Mode: 0o755}}
	recipe.Remove = []string{"var/lib/mediawiki/extensions/*"}
	for _, pattern := range slices.Concat(
		[]string{"extensions-core", "skins/*", "resources/lib", "vendor/endroid/qr-code/assets"},
		translationPatterns("languages/i18n"), translationPatterns("languages/i18n/*"), translationPatterns("includes/*/i18n"),
	) {
		recipe.Remove = append(recipe.Remove, "usr/share/mediawiki/"+pattern)
	}
	return recipe
}

// translationPatterns returns glob patterns that match the message files in a directory, except the English ones.
func translationPatterns(directory string) []string {
	return []string{directory + "/[^e]*.json", directory + "/e[^n]*.json"}
}
