//go:build lab

package acceptance_test

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"
)

// trialClient uses an application through its own interface.
type trialClient struct {
	install func(r *trial) // what the makers ask of a user after the first start, if anything
	migrate func(r *trial) // the same after an update
	version func(r *trial) string
	write   func(r *trial, record string)
	read    func(r *trial) string // returns a text with all records
}

// The account in each application.
const trialUser, trialPassword = "alice", "not-a-real-secret"

var wordPressClient = trialClient{
	install: func(r *trial) {
		says(r.t, r.submit("/wp-admin/install.php?step=2", url.Values{
			"weblog_title": {"Blog"}, "user_name": {trialUser}, "admin_email": {"alice@blog.example"},
			"admin_password": {trialPassword}, "admin_password2": {trialPassword},
		}), "WordPress has been installed")
	},
	migrate: func(r *trial) {
		says(r.t, r.get("/wp-admin/upgrade.php?step=1"), "database has been successfully updated")
	},
	version: func(r *trial) string { return r.find(`\?v=([\d.]+)`, r.get("/?feed=rss2")) },
	write: func(r *trial, record string) {
		r.send(http.MethodPost, "/xmlrpc.php", "text/xml", fmt.Sprintf(wordPressPost, trialUser, trialPassword, record))
	},
	read: func(r *trial) string { return r.get("/?feed=rss2") },
}

const wordPressPost = `<methodCall><methodName>wp.newPost</methodName><params>
<param><value>1</value></param><param><value>%s</value></param><param><value>%s</value></param><param><value><struct>
<member><name>post_title</name><value>%s</value></member><member><name>post_status</name><value>publish</value></member>
</struct></value></param></params></methodCall>`

var mediaWikiClient = trialClient{
	install: func(r *trial) {
		r.inside("mediawiki-app", "php /var/www/html/maintenance/install.php --dbtype postgres --dbserver db --dbname wiki"+
			" --dbuser wiki --dbpass "+trialPassword+
			" --confpath /etc/mediawiki --scriptpath '' --server "+r.site()+" --pass "+trialPassword+" Wiki "+trialUser)
	},
	migrate: func(r *trial) {
		r.inside("mediawiki-app", "php /var/www/html/maintenance/run.php update --quick")
	},
	version: func(r *trial) string { return r.find(`content="MediaWiki ([\d.]+)`, r.get("/")) },
	write: func(r *trial, record string) {
		says(r.t, r.submit("/api.php", url.Values{"action": {"edit"}, "format": {"json"}, "title": {record}, "text": {"Text"}, "token": {`+\`}}), "Success")
	},
	read: func(r *trial) string { return r.get("/api.php?action=query&format=json&list=allpages") },
}

var minifluxClient = trialClient{
	version: func(r *trial) string { return r.find(`"version":"(.+?)"`, r.get("/v1/version")) },
	write:   func(r *trial, record string) { r.post("/v1/categories", fmt.Sprintf(`{"title": %q}`, record)) },
	read:    func(r *trial) string { return r.get("/v1/categories") },
}

var giteaClient = trialClient{
	install: func(r *trial) {
		r.submit("/", url.Values{
			"db_type": {"sqlite3"}, "db_path": {"/var/lib/gitea/data/gitea.db"}, "app_name": {"Git"}, "run_user": {"git"},
			"repo_root_path": {"/var/lib/gitea/git/repositories"}, "log_root_path": {"/var/lib/gitea/data/log"},
			"domain": {r.host}, "ssh_port": {"2222"}, "http_port": {"3000"}, "app_url": {r.site()}, "offline_mode": {"on"},
			"admin_name": {trialUser}, "admin_email": {"alice@git.example"}, "admin_passwd": {trialPassword}, "admin_confirm_passwd": {trialPassword},
		})
		soon(r.t, "Gitea has left its installer", func() error {
			_, err := call(r.site()+"/api/v1/version", "")
			return err
		})
	},
	version: func(r *trial) string { return r.find(`"version":"(.+?)"`, r.get("/api/v1/version")) },
	write:   func(r *trial, record string) { r.post("/api/v1/user/repos", fmt.Sprintf(`{"name": %q}`, record)) },
	read:    func(r *trial) string { return r.get("/explore/repos") },
}

var nodeREDClient = trialClient{
	version: func(r *trial) string { return r.find(`"version":"(.+?)"`, r.get("/settings")) },
	write:   func(r *trial, record string) { r.post("/flow", fmt.Sprintf(`{"label": %q, "nodes": []}`, record)) },
	read:    func(r *trial) string { return r.get("/flows") },
}

var radicaleClient = trialClient{
	install: func(r *trial) { r.send("MKCALENDAR", "/alice/tasks/", "text/xml", "") },
	version: func(r *trial) string { return r.command("radicale --version") },
	write: func(r *trial, record string) {
		task := "BEGIN:VCALENDAR\nVERSION:2.0\nBEGIN:VTODO\nUID:" + record + "\nEND:VTODO\nEND:VCALENDAR\n"
		r.send(http.MethodPut, "/alice/tasks/"+record+".ics", "text/calendar", task)
	},
	read: func(r *trial) string { return r.get("/alice/tasks/") },
}

var rabbitMQClient = trialClient{
	install: func(r *trial) {
		r.send(http.MethodPut, "/api/queues/%2F/jobs", "application/json", `{"durable": true}`)
	},
	version: func(r *trial) string { return r.find(`"rabbitmq_version":"(.+?)"`, r.get("/api/overview")) },
	write: func(r *trial, record string) {
		message := fmt.Sprintf(`{"routing_key": "jobs", "properties": {"delivery_mode": 2}, "payload": %q, "payload_encoding": "string"}`, record)
		r.post("/api/exchanges/%2F/amq.default/publish", message)
	},
	read: func(r *trial) string {
		return r.post("/api/queues/%2F/jobs/get", `{"count": 10, "ackmode": "ack_requeue_true", "encoding": "auto"}`)
	},
}

// mosquittoClient connects to the address of the instance, as another service would.
var mosquittoClient = trialClient{
	version: func(r *trial) string {
		return r.find(`version (\S+)`, r.command("mosquitto_sub -t '$SYS/broker/version' -C 1 -W 60 -h "+r.addressOf("mosquitto-app")))
	},
	write: func(r *trial, record string) {
		r.inside("mosquitto-app", "mosquitto_pub --retain --qos 1 -t records/"+record+" -m "+record+" -h "+r.addressOf("mosquitto-app"))
	},
	read: func(r *trial) string {
		const timedOut = "27" // nothing marks the last retained message
		return r.command("mosquitto_sub -t 'records/#' -W 5 -h " + r.addressOf("mosquitto-app") + " || [ $? = " + timedOut + " ]")
	},
}

var dokuWikiClient = trialClient{
	install: func(r *trial) { editDokuWiki(r, "Notes") },
	version: func(r *trial) string { return strings.TrimSpace(r.command("cat /usr/share/dokuwiki/VERSION")) },
	write:   func(r *trial, record string) { editDokuWiki(r, r.client.read(r)+" "+record) },
	read:    func(r *trial) string { return r.get("/doku.php?id=start&do=export_raw") },
}

func editDokuWiki(r *trial, text string) {
	r.submit("/doku.php", url.Values{"id": {"start"}, "do": {"save"}, "wikitext": {text}})
}

const transmissionRemote = "transmission-remote --auth " + trialUser + ":" + trialPassword

var transmissionClient = trialClient{
	install: outlastTheMonitor,
	version: func(r *trial) string {
		return r.find(`Daemon version: (\S+)`, r.command(transmissionRemote+" --session-info"))
	},
	write: func(r *trial, record string) {
		r.inside("transmission-app", fmt.Sprintf("cd /tmp; echo text >%[1]s; transmission-create -o %[1]s.torrent %[1]s; %[2]s --add %[1]s.torrent",
			record, transmissionRemote))
	},
	read: func(r *trial) string { return r.command(transmissionRemote + " --list") },
}

func (r *trial) site() string {
	return "http://" + r.host + ":8080"
}

func (r *trial) get(path string) string {
	r.t.Helper()
	return r.send(http.MethodGet, path, "", "")
}

func (r *trial) post(path, json string) string {
	r.t.Helper()
	return r.send(http.MethodPost, path, "application/json", json)
}

func (r *trial) submit(path string, form url.Values) string {
	r.t.Helper()
	return r.send(http.MethodPost, path, "application/x-www-form-urlencoded", form.Encode())
}

// send returns the body of a successful response from the published port. It never repeats a request.
func (r *trial) send(method, path, contentType, body string) string {
	r.t.Helper()
	request, err := http.NewRequestWithContext(r.t.Context(), method, r.site()+path, strings.NewReader(body))
	if err != nil {
		r.t.Fatal(err)
	}
	request.SetBasicAuth(trialUser, trialPassword)
	if contentType != "" {
		request.Header.Set("Content-Type", contentType)
	}

	client := http.Client{Timeout: 3 * time.Minute, Transport: &http.Transport{DisableKeepAlives: true, DialContext: r.dial}}
	response, err := client.Do(request)
	if err != nil {
		r.t.Fatal(err)
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode >= http.StatusMultipleChoices {
		r.t.Fatalf("%s %s answers %s (%v):\n%.500s", method, path, response.Status, err, text)
	}
	return string(text)
}

// command returns the output of a command in the service "app".
func (r *trial) command(line string) string {
	r.t.Helper()
	return r.shows(r.name+"-app", line)
}

// find returns what the first group of a pattern matches.
func (r *trial) find(pattern, text string) string {
	r.t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		r.t.Fatalf("nothing matches %s in:\n%.2000s", pattern, text)
	}
	return match[1]
}
