package identity

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/miracledb/miracledb/internal/clock"
)

type object = map[string]any

var testKeys = sync.OnceValue(func() map[string]*rsa.PrivateKey {
	keys := map[string]*rsa.PrivateKey{}
	for _, id := range []string{"old", "new"} {
		keys[id], _ = rsa.GenerateKey(rand.Reader, 2048)
	}
	return keys
})

// publicKey returns the JWK of a test key, in which more is added or replaced.
func publicKey(id string, more object) (key object) {
	text, _ := jose.JSONWebKey{Key: testKeys()[id].Public(), KeyID: id, Algorithm: "RS256", Use: "sig"}.MarshalJSON()
	_ = json.Unmarshal(text, &key)
	maps.Copy(key, more)
	return key
}

// issuer is an identity provider in place of the network, and a handler that trusts it.
type issuer struct {
	*test
	provider *Provider
	logged   bytes.Buffer
	mu       struct {
		sync.Mutex
		status   int // 0: it never answers
		keys     []object
		readings int
		delay    time.Duration
	}
}

// withIssuer runs a test on a simulated clock.
func withIssuer(t *testing.T, roleClaim string, run func(*issuer)) {
	synctest.Test(t, func(t *testing.T) {
		i := &issuer{}
		i.serve(200, publicKey("old", nil))
		defer func(network http.RoundTripper) { http.DefaultTransport = network }(http.DefaultTransport)
		http.DefaultTransport = i
		o := JWT{Keys: "https://login.example/keys", Issuer: "login", Audience: "shop", Roles: []string{"customer", "clerk", "manager"}, RoleClaim: roleClaim}
		i.provider = NewProvider(o, slog.New(slog.NewTextHandler(&i.logged, nil)))
		i.test = start(t, Options{Provider: i.provider})
		for _, name := range o.Roles {
			i.role(name, "", nil)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		go func() { _ = i.provider.Run(ctx) }()
		run(i)
	})
}

func (i *issuer) serve(status int, keys ...object) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.mu.status, i.mu.keys = status, append([]object{}, keys...)
}

func (i *issuer) RoundTrip(r *http.Request) (*http.Response, error) {
	i.mu.Lock()
	status, keys, delay := i.mu.status, i.mu.keys, i.mu.delay
	i.mu.readings++
	i.mu.Unlock()
	clock.Sleep(r.Context(), delay)
	if status == 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	body, err := json.Marshal(object{"keys": keys})
	return &http.Response{StatusCode: status, Status: http.StatusText(status), Body: io.NopCloser(bytes.NewReader(body))}, err
}

// sign returns a token. claims are added to the usual ones or replace them, and nil removes one.
func (i *issuer) sign(key string, algorithm jose.SignatureAlgorithm, typ string, claims object) string {
	all := object{"iss": "login", "aud": "shop", "sub": "ann", "exp": time.Now().Add(24 * time.Hour).Unix()}
	maps.Copy(all, claims)
	maps.DeleteFunc(all, func(_ string, v any) bool { return v == nil })
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: testKeys()[key]}, new(jose.SignerOptions).WithHeader("kid", key).WithType(jose.ContentType(typ)))
	if err != nil {
		i.t.Fatal(err)
	}
	token, err := jwt.Signed(signer).Claims(all).Serialize()
	if err != nil {
		i.t.Fatal(err)
	}
	return token
}

func (i *issuer) present(token string) *httptest.ResponseRecorder {
	return i.ask(there, "GET", "/v1/query", "", "Authorization: Bearer "+token)
}

func (i *issuer) signIn(key string, claims object) *httptest.ResponseRecorder {
	return i.present(i.sign(key, jose.RS256, "JWT", claims))
}

func (i *issuer) wantAlarm(want string) {
	i.t.Helper()
	synctest.Wait()
	got := ""
	i.provider.Alarms(true, func(severity, message, _ string) { got += severity + ": " + message })
	severity, reason, _ := strings.Cut(want, ": ")
	if !strings.HasPrefix(got, severity) || !strings.Contains(got, reason) || want == "" && got != "" {
		i.t.Errorf("the alarm is %q, want %q", got, want)
	}
}

func TestRoleClaims(t *testing.T) {
	for _, c := range []struct {
		path, claims string
		status       int
		want         string
	}{
		{"", `{"role": "clerk"}`, 200, "clerk"},
		{"", `{"role": "", "Role": "clerk"}`, 200, "customer"},
		{"", `{"role": "other"}`, 401, "not in --jwt-roles"},
		{"", `{"role": ["clerk"]}`, 200, "clerk"},
		{"", `{"role": {"clerk": true}}`, 401, "a string or an array"},
		{"realm_access.roles", `{"role": "manager", "realm_access": {"roles": ["offline_access", "clerk", "customer"]}}`, 200, "clerk"},
		{"realm_access.roles", `{"realm_access": {"roles": ["offline_access", 7, ["clerk"], {}]}}`, 200, "customer"},
		{"realm_access.roles", `{"realm_access": "clerk"}`, 200, "customer"},
		{"resource_access.shop.example.roles", `{"resource_access": {"shop": {"roles": ["manager"]}, "shop.example": {"roles": ["clerk"]}}}`, 200, "clerk"},
		{"cognito:groups", `{"cognito:groups": ["manager", "clerk"], "aud": null, "client_id": "shop"}`, 200, "manager"},
		{"https://example.com/roles", `{"https://example.com/roles": ["clerk"], "aud": ["shop", "userinfo"]}`, 200, "clerk"},
		{"", `{"aud": null, "client_id": "other"}`, 401, "aud"},
		{"", `{"aud": "other", "client_id": "shop"}`, 401, "aud"},
		{"", `{"events": {"http://schemas.openid.net/event/backchannel-logout": {}}}`, 401, "logout token"},
	} {
		withIssuer(t, c.path, func(i *issuer) {
			var claims object
			if err := json.Unmarshal([]byte(c.claims), &claims); err != nil {
				i.t.Fatal(err)
			}
			if w := i.signIn("old", claims); w.Code != c.status || !strings.Contains(w.Body.String(), c.want) {
				i.t.Errorf("%s: %d %s, want %d %s", c.claims, w.Code, w.Body, c.status, c.want)
			}
		})
	}
}

func TestTypesAndAlgorithms(t *testing.T) {
	withIssuer(t, "", func(i *issuer) {
		i.serve(200, publicKey("old", nil), publicKey("new", object{"alg": ""}))
		for typ, status := range map[string]int{"": 200, "jwt": 200, "at+jwt": 200, "application/AT+JWT": 200, "logout+jwt": 401, "dpop+jwt": 401} {
			i.want(i.present(i.sign("old", jose.RS256, typ, nil)), status, "")
		}
		i.want(i.present(i.sign("old", jose.PS256, "JWT", nil)), 401, "PS256")
		i.want(i.present(i.sign("new", jose.PS256, "JWT", nil)), 200, "customer")
	})
}

// RFC 9864 gives EdDSA with this curve a second name, which a key and a token may each use.
func TestBothNamesOfEd25519(t *testing.T) {
	encode := base64.RawURLEncoding.EncodeToString
	public, private, _ := ed25519.GenerateKey(nil)
	_, stranger, _ := ed25519.GenerateKey(nil)
	sign := func(key ed25519.PrivateKey, id, algorithm string) string {
		header, _ := json.Marshal(object{"alg": algorithm, "kid": id})
		claims, _ := json.Marshal(object{"iss": "login", "aud": "shop", "sub": "ann", "exp": time.Now().Add(time.Hour).Unix()})
		signed := encode(header) + "." + encode(claims)
		return signed + "." + encode(ed25519.Sign(key, []byte(signed)))
	}
	for _, ofKey := range []string{"", "EdDSA", "Ed25519"} {
		withIssuer(t, "", func(i *issuer) {
			i.serve(200, object{"kty": "OKP", "crv": "Ed25519", "x": encode(public), "kid": "ed", "alg": ofKey}, publicKey("old", object{"alg": ""}))
			for _, ofToken := range []string{"EdDSA", "Ed25519"} {
				i.want(i.present(sign(private, "ed", ofToken)), 200, "customer")
				i.want(i.present(sign(stranger, "ed", ofToken)), 401, "no key")
				i.want(i.present(sign(private, "old", ofToken)), 401, "no key")
			}
			i.want(i.present(sign(private, "ed", "RS256")), 401, "no key")
		})
	}
}

func TestKeysAsProvidersWriteThem(t *testing.T) {
	withIssuer(t, "", func(i *issuer) {
		padded := publicKey("old", object{"x5t": "not a digest", "x5c": []string{"not a certificate"}})
		padded["n"] = padded["n"].(string) + "=="
		i.serve(200, padded, object{"kty": "future"}, publicKey("new", object{"use": "enc", "n": "?"}))
		time.Sleep(keysLast + time.Second)
		i.want(i.signIn("old", nil), 200, "customer")
		i.want(i.signIn("new", nil), 401, "")
		i.wantAlarm("")
		i.serve(200, padded, publicKey("new", object{"n": "?"}))
		i.want(i.signIn("new", nil), 503, `key \"new\" cannot be used`)
		i.wantAlarm(`warning: key "new" cannot be used`)
	})
}

func TestRotationOfKeys(t *testing.T) {
	withIssuer(t, "", func(i *issuer) {
		i.want(i.signIn("old", nil), 200, "customer")
		var forged sync.WaitGroup
		for range 20 {
			forged.Go(func() { i.want(i.signIn("new", nil), 401, "no key") })
		}
		forged.Wait()
		if i.mu.readings > 3 {
			i.t.Errorf("20 invalid tokens have caused %d readings", i.mu.readings)
		}
		i.serve(200, publicKey("old", nil), publicKey("new", nil))
		i.want(i.signIn("new", nil), 200, "customer")

		subscriber, err := i.provider.verify(i.t.Context(), i.sign("old", jose.RS256, "JWT", nil), i.gate.Store.Current())
		i.serve(200, publicKey("new", nil))
		time.Sleep(keysLast + time.Second)
		if err != nil || i.Handler.(*handler).stillValid(subscriber) {
			i.t.Errorf("a request outlasts its key: %v", err)
		}
		i.want(i.signIn("old", nil), 401, "no key")
		i.serve(200)
		time.Sleep(keysLast + time.Second)
		i.want(i.signIn("new", nil), 503, "no public signing key")
		i.wantAlarm("error: no public signing key")
	})
}

func TestReadingThatIsUnderWayHasTheKey(t *testing.T) {
	withIssuer(t, "", func(i *issuer) {
		i.want(i.signIn("old", nil), 200, "customer")
		i.serve(200, publicKey("new", nil))
		i.mu.Lock()
		i.mu.delay = 4 * time.Second
		i.mu.Unlock()
		time.Sleep(time.Until(i.provider.last.Load().began.Add(keysLast + time.Second)))
		i.want(i.signIn("new", nil), 200, "customer")
	})
}

func TestKeyWithAnAlgorithmThatNoTokenHas(t *testing.T) {
	for algorithm, fault := range map[string]string{"RSA256": `key "old" cannot be used`, "RSA-OAEP": "no public signing key"} {
		withIssuer(t, "", func(i *issuer) {
			i.serve(200, publicKey("old", object{"alg": algorithm, "use": ""}))
			time.Sleep(keysLast + time.Second)
			i.want(i.signIn("old", nil), 503, "cannot be checked")
			i.wantAlarm("error: " + fault)
		})
	}
}

func TestOutageOfTheProvider(t *testing.T) {
	for _, status := range []int{503, 302, 0} {
		withIssuer(t, "", func(i *issuer) {
			i.want(i.signIn("old", nil), 200, "customer")
			i.serve(status)
			time.Sleep(keysLast + time.Second)
			began := time.Now()
			i.want(i.signIn("old", nil), 200, "customer")
			if waited := time.Since(began); waited > 0 {
				i.t.Errorf("a token of a known key has waited for %v", waited)
			}
			i.want(i.signIn("new", nil), 503, "cannot be checked")
			i.wantAlarm("warning: cannot be read")
			time.Sleep(time.Hour)
			i.want(i.signIn("old", nil), 503, "cannot be checked")
			i.wantAlarm("error: cannot be read")

			i.serve(200, publicKey("old", nil))
			time.Sleep(11 * time.Second)
			i.wantAlarm("")
			i.want(i.signIn("old", nil), 200, "customer")
			if lines := strings.Count(i.logged.String(), "\n"); lines != 2 {
				i.t.Errorf("the outage's beginning and end are logged as:\n%s", &i.logged)
			}
		})
	}
}
