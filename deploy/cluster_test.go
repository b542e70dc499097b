package deploy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/testenv/seeded"
)

// container is what a file gives one node.
type container struct {
	// host is its name in the network, and certificate the NAME of its certificate.
	host, certificate string
	command           []string
	env               map[string]string
	// secrets maps the paths in the container to files below deploy.
	secrets map[string]string
}

func read(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// composed reads the Compose file, with FIRST_JOIN empty at the first start and unset later.
func composed(t *testing.T, first bool) (all []container) {
	var file struct {
		Services map[string]struct {
			Environment map[string]string
			Secrets     []string
		}
		Secrets map[string]struct{ File string }
	}
	text := regexp.MustCompile(`\$\{FIRST_JOIN-(.*)\}`).ReplaceAll(read(t, "compose-cluster.yaml"), map[bool][]byte{false: []byte("$1")}[first])
	if err := yaml.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	var command []string
	for _, m := range regexp.MustCompile(`(?m)^(?:ENTRYPOINT|CMD) (.*)$`).FindAllSubmatch(read(t, "Containerfile"), -1) {
		var words []string
		if err := json.Unmarshal(m[1], &words); err != nil {
			t.Fatal(err)
		}
		command = append(command, words...)
	}
	for _, name := range []string{"db1", "db2", "db3"} {
		c := container{name, name, command, file.Services[name].Environment, map[string]string{}}
		for _, secret := range file.Services[name].Secrets {
			c.secrets["/run/secrets/"+secret] = file.Secrets[secret].File
		}
		all = append(all, c)
	}
	return all
}

// statefulSet is the part of the manifest that decides how the program is started.
type statefulSet struct {
	Metadata struct{ Name string }
	Spec     struct {
		ServiceName string `yaml:"serviceName"`
		Replicas    int
		Template    struct {
			Spec struct {
				Containers []struct {
					Command []string
					Env     []struct{ Name, Value string }
				}
			}
		}
	}
}

// pods reads the StatefulSet, with the ConfigMap of the first start or without it.
func pods(t *testing.T, first bool) (all []container) {
	for documents := yaml.NewDecoder(bytes.NewReader(read(t, "kubernetes.yaml"))); ; {
		var s statefulSet
		if err := documents.Decode(&s); err == io.EOF {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		for i := range s.Spec.Replicas {
			spec, pod := s.Spec.Template.Spec.Containers[0], fmt.Sprint(s.Metadata.Name, "-", i)
			c := container{pod + "." + s.Spec.ServiceName + ".ns.svc", pod, spec.Command, map[string]string{}, map[string]string{
				"/run/secrets/miracledb/password": "password.txt", "/run/secrets/miracledb/ca.pem": "certificates/ca.pem",
				"/run/secrets/miracledb/member.pem": "certificates/" + pod + ".pem", "/run/secrets/miracledb/member.key": "certificates/" + pod + ".key"}}
			for _, v := range spec.Env {
				c.env[v.Name] = v.Value
			}
			if c.env["POD"], c.env["NAMESPACE"] = pod, "ns"; first {
				c.env["FOUNDER"] = "miracledb-0"
			}
			all = append(all, c)
		}
	}
}

// machine stands for a container engine: each container is a process with its own loopback address and directory.
type machine struct {
	bin, dir, subnet string
	containers       []container
	ports            map[string]string // the test's, by the files'
}

func newMachine(t *testing.T, bin string, containers []container) *machine {
	m := &machine{bin, t.TempDir(), seeded.Subnet(), containers, map[string]string{}}
	for _, port := range []string{":5432", ":5433", ":7400", ":8080", ":9092"} {
		free, err := testenv.FreePort()
		if err != nil {
			t.Fatal(err)
		}
		m.ports[port] = fmt.Sprint(":", free)
	}
	args := []string{filepath.Join(m.dir, "certificates")}
	for i, c := range containers {
		args = append(args, c.certificate+"="+m.address(i))
	}
	if out, err := exec.Command("./certificates.sh", args...).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if err := os.WriteFile(filepath.Join(m.dir, "password.txt"), []byte("a long password\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *machine) address(i int) string { return fmt.Sprint(m.subnet, i+1) }

func (m *machine) volume(i int) string { return filepath.Join(m.dir, fmt.Sprint("volume", i)) }

// start runs a container's command until the test ends, or kill is called.
func (m *machine) start(t *testing.T, i int, c container) (kill func()) {
	// The names in the arguments are replaced last, because a container's own script may compute them.
	wrapper, script := m.volume(i)+".sh", "#!/bin/bash\nargs=(\"$@\")\n"
	names := []string{installed, wrapper, state, m.volume(i), "0.0.0.0", m.address(i)}
	for path, file := range c.secrets {
		names = append(names, path, filepath.Join(m.dir, file))
	}
	for port, free := range m.ports {
		names = append(names, port, free)
	}
	inValues := slices.Clone(names)
	for j, other := range m.containers {
		inValues = append(inValues, other.host, m.address(j))
		// The name of a temporary directory may contain a host name by chance.
		script += fmt.Sprintf("for i in ${!args[@]}; do [[ ${args[i]} = */* ]] || args[i]=${args[i]//%s/%s}; done\n", other.host, m.address(j))
	}
	if err := os.WriteFile(wrapper, []byte(script+"exec "+m.bin+` "${args[@]}"`), 0o700); err != nil {
		t.Fatal(err)
	}
	var args []string
	for _, word := range c.command {
		args = append(args, strings.NewReplacer(names...).Replace(word))
	}
	cmd, output := exec.Command(args[0], args[1:]...), new(bytes.Buffer)
	for name, value := range c.env {
		cmd.Env = append(cmd.Env, name+"="+strings.NewReplacer(inValues...).Replace(value))
	}
	cmd.Stderr, cmd.WaitDelay, cmd.SysProcAttr = output, time.Second, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	kill = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	t.Cleanup(func() {
		if kill(); t.Failed() {
			t.Logf("%s:\n%s", c.host, output)
		}
	})
	return kill
}

// until repeats a command of `miracledb cluster` against a node until it succeeds with output that matches.
func (m *machine) until(t *testing.T, i int, command, pattern string) {
	t.Helper()
	args := append(strings.Fields("cluster "+command), "--server", "http://"+m.address(i)+m.ports[":8080"],
		"--user", "miracledb", "--password-file", filepath.Join(m.dir, "password.txt"))
	for until := time.Now().Add(2 * time.Minute); ; time.Sleep(200 * time.Millisecond) {
		out, err := exec.Command(m.bin, args...).CombinedOutput()
		if err == nil && regexp.MustCompile(pattern).Match(out) {
			return
		}
		if time.Now().After(until) {
			t.Fatalf("%s: %v, and not %q:\n%s", command, err, pattern, out)
		}
	}
}

// The commands and environments of both files form a cluster. Its founder loses its volume, and joins again.
func TestContainersFormACluster(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the program and starts six servers")
	}
	_, err := exec.LookPath("openssl")
	testenv.Need(t, "openssl", err)
	bin := testenv.Build(t, "..", "./cmd/miracledb")
	options, err := exec.Command(bin, "serve", "--help").Output()
	if err != nil {
		t.Fatal(err)
	}
	const threeVoters = `( +\d  (leader|follower) +up .*\n){3}$`
	for name, containers := range map[string]func(*testing.T, bool) []container{"compose-cluster.yaml": composed, "kubernetes.yaml": pods} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, bin, containers(t, true))
			var kills []func()
			for i, c := range m.containers {
				for name := range c.env { // the program ignores a variable that it does not know
					if option, ok := strings.CutPrefix(name, "MIRACLEDB_"); ok && !bytes.Contains(options, []byte("--"+strings.ReplaceAll(strings.ToLower(option), "_", "-")+" ")) {
						t.Errorf("%s is not an option of serve", name)
					}
				}
				kills = append(kills, m.start(t, i, c))
				m.until(t, i, "status", fmt.Sprintf(` %d  (leader|follower) +up `, i+1))
			}
			m.until(t, 2, "status", threeVoters)

			kills[0]()
			if err := os.RemoveAll(m.volume(0)); err != nil {
				t.Fatal(err)
			}
			m.until(t, 1, "remove 1", "is removed")
			m.start(t, 0, containers(t, false)[0])
			m.until(t, 0, "status", threeVoters)
			m.until(t, 0, "check", "equal on 3 members")
		})
	}
}
