package registry

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
)

// codeForbidden is the error_code of Confluent's registry for an operation that is denied.
const codeForbidden = 40301

// Privileges says what users may do with topics. Its methods return nil when they may.
type Privileges interface {
	May(user string, op access.Operation, topic string) error
	// MayAny asks whether there is any such topic.
	MayAny(user string, op access.Operation) error
}

// Topics finds topics by name.
type Topics interface {
	Topic(name string) (log.Topic, bool)
}

// authorizer derives the privileges on subjects from those on topics: see docs/operate/roles.md.
type authorizer struct {
	privileges Privileges
	topics     Topics
	next       http.Handler
}

// Authorize checks the caller before the registry's handler gets a request. A request that no rule names needs Write on the registry's own topic,
// which allows everything.
func Authorize(next http.Handler, p Privileges, topics Topics) http.Handler {
	a := &authorizer{p, topics, next}
	mux := http.NewServeMux()
	mux.Handle("/", a.guarded(nil))
	mux.Handle("GET /", a.guarded(a.mayRead))
	mux.Handle("POST /subjects/{subject}", a.guarded(a.mayRead))
	mux.Handle("POST /compatibility/", a.guarded(a.mayRead))
	mux.Handle("POST /subjects/{subject}/versions", a.guarded(a.mayRegister))
	mux.Handle("DELETE /subjects/{subject}", a.guarded(a.mayAlter))
	mux.Handle("DELETE /subjects/{subject}/versions/{version}", a.guarded(a.mayAlter))
	mux.Handle("PUT /config/{subject}", a.guarded(a.mayAlter))
	mux.Handle("DELETE /config/{subject}", a.guarded(a.mayAlter))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { mux.ServeHTTP(w, slashSubject(r)) })
}

// guarded passes a request on when rule, which may be nil, allows it.
func (a *authorizer) guarded(rule func(user, subject string) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user := cmp.Or(access.RoleOf(r.Context()), access.Bootstrap)
		err := a.privileges.May(user, access.Write, log.SchemasTopic)
		if err != nil && rule != nil {
			err = rule(user, subject(r))
		}
		if err != nil {
			fail(w, http.StatusForbidden, codeForbidden, err.Error())
			return
		}
		a.next.ServeHTTP(w, r)
	})
}

// mayRead does not depend on the subject: a record may carry the id of any schema, and schemas refer to each other.
func (a *authorizer) mayRead(user, _ string) error { return a.privileges.MayAny(user, access.Describe) }

func (a *authorizer) mayRegister(user, subject string) error {
	if topic := a.topicOf(subject); topic != "" {
		return a.privileges.May(user, access.Write, topic)
	}
	return a.privileges.MayAny(user, access.Write)
}

func (a *authorizer) mayAlter(user, subject string) error {
	return a.privileges.May(user, access.AlterConfigs, cmp.Or(a.topicOf(subject), log.SchemasTopic))
}

// topicOf is the topic that a subject is named after: TOPIC-key, TOPIC-value or TOPIC-RECORD. It is "" for the name of a record or an imported file.
func (a *authorizer) topicOf(subject string) string {
	i := strings.LastIndexByte(subject, '-')
	if i < 0 {
		return ""
	}
	topic, suffix := subject[:i], subject[i+1:]
	if _, exists := a.topics.Topic(topic); exists || suffix == "key" || suffix == "value" {
		return topic
	}
	return ""
}
