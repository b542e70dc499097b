package webhook

import (
	"crypto/ed25519"
	"encoding/base64"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// Allow only compares texts: nothing here is looked up or called.
func TestHosts(t *testing.T) {
	hosts := Hosts{"a.example", "b.example:443", "*.c.example", "[::1]:81"}
	for address, want := range map[string]bool{"http://A.example:9/x": true, "https://b.example": true, "http://b.example": false, "http://x.c.example": true,
		"http://c.example": false, "http://xc.example": false, "http://a.example@d.example": false, "http://a.example.d.example": false, "http://[::1]:81": true,
		"http://[::1%25.c.example]": false, "ftp://a.example": false, "a.example": false} {
		if _, err := hosts.Allow(address); (err == nil) != want {
			t.Errorf("%s: %v", address, err)
		}
		if _, err := (Hosts{}).Allow(address); err == nil {
			t.Errorf("the empty list allows %s", address)
		}
	}
	if err := hosts.Validate(); err != nil {
		t.Error(err)
	}
	for _, entry := range []string{"*", "https://a.example", "a.example/x", "a.example:x", ":80"} {
		if (Hosts{entry}).Validate() == nil {
			t.Errorf("%s is taken for a host", entry)
		}
	}
}

// The values are the test vector of the Standard Webhooks libraries.
func TestSignature(t *testing.T) {
	keys, err := ParseSecret("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
	if got := keys.sign("msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", []byte(`{"test": 2432232314}`)); err != nil || got != "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=" {
		t.Error(got, err)
	}
}

func TestSeveralKeys(t *testing.T) {
	public, private, _ := ed25519.GenerateKey(nil)
	keys, err := ParseSecret("whsec_YQ whsec_YQ== whsk_" + base64.StdEncoding.EncodeToString(private))
	got := strings.Fields(keys.sign("id", "1", []byte("{}")))
	if err != nil || len(got) != 3 || got[0] != got[1] {
		t.Fatal(got, err)
	}
	if signature, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(got[2], "v1a,")); !ed25519.Verify(public, []byte("id.1.{}"), signature) {
		t.Errorf("%s does not verify", got[2])
	}
	for _, secret := range []string{"whsec_", "whsec_!", "whsk_YQ==", "whsec_YQ text", strings.Repeat("whsec_YQ ", 9)} {
		if _, err := ParseSecret(secret); err == nil {
			t.Errorf("%q is accepted", secret)
		}
	}
}

func TestHeadersOfAMessage(t *testing.T) {
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("a request has %q", r.Header) }))
	defer receiver.Close()
	client, err := New(Hosts{receiver.Listener.Addr().String()}, Endpoint{Address: receiver.URL}, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for name, value := range map[string]string{"a": "hush\r\nb: c", "b": "hush\x00", "a b": "hush", "": "hush", ":path": "hush", "é": "hush", "host": "hush", "TE": "hush",
		"content-length": "1", "Transfer-Encoding": "chunked", "proxy-authorization": "hush", "AUTHORIZATION": "hush", "webhook-signature": "hush"} {
		if err := client.Post(t.Context(), "1", http.Header{name: {value}}, nil); err == nil || !strings.Contains(err.Error(), "HTTP header") || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: %v", name, err)
		}
	}
}

func TestRetryAfter(t *testing.T) {
	for header, want := range map[string]time.Duration{"30": 30 * time.Second, "-1": 0, "soon": 0, "4000000000": time.Hour, "Fri, 31 Dec 9999 23:59:59 GMT": time.Hour} {
		if got := retryAfter(header); got != want {
			t.Errorf("%s: %v", header, got)
		}
	}
}

func TestRedirects(t *testing.T) {
	var calls atomic.Int32
	second := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		if body, _ := io.ReadAll(r.Body); string(body) != "{}" || r.Referer() != "" || r.Header.Get("Authorization") != "" {
			t.Errorf("body %q, headers %q", body, r.Header)
		}
	}))
	defer second.Close()
	first := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.URL.RawQuery)
		if r.Header.Get("Authorization") != "Bearer hush" {
			t.Errorf("%s has the headers %q", r.URL, r.Header)
		}
		if r.URL.Path == "/hush" {
			http.Redirect(w, r, "/moved?"+r.URL.RawQuery, http.StatusPermanentRedirect)
			return
		}
		http.Redirect(w, r, second.URL+"/hush", status)
	}))
	defer first.Close()
	both := Hosts{first.Listener.Addr().String(), second.Listener.Addr().String()}
	for _, c := range []struct {
		hosts         Hosts
		status, fault string
	}{{both[:1], "307", "not in --webhook-hosts"}, {both, "302", "answered 302"}, {both, "307", ""}} {
		client, err := New(c.hosts, Endpoint{Address: first.URL + "/hush?" + c.status, Authorization: "Bearer hush"}, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		err = client.Post(t.Context(), "1", nil, []byte("{}"))
		client.Close()
		if arrived := calls.Swap(0) == 1; arrived != (c.fault == "") || arrived != (err == nil) || err != nil && (!strings.Contains(err.Error(), c.fault) || strings.Contains(err.Error(), "hush")) {
			t.Errorf("%+v: arrived %v, %v", c, arrived, err)
		}
	}
}
