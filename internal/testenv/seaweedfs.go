package testenv

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// The keys of SeaweedFS's only user.
const (
	S3Key    = "testkey"
	S3Secret = "testsecret"
)

// ObjectStore is a running SeaweedFS. It has the bucket "bucket", and the table bucket "warehouse", which its catalog uses.
type ObjectStore struct {
	// S3 and Catalog are URLs. The catalog is Iceberg's REST catalog, and wants SigV4.
	S3, Catalog string
}

// SeaweedFS runs an S3 server on the loopback interface until the test ends. The environment gives its keys to AWS SDKs, and keeps
// them from looking for any others.
func SeaweedFS(t testing.TB) ObjectStore {
	t.Helper()
	weed, err := exec.LookPath("/opt/seaweedfs/bin/weed")
	if err != nil {
		weed, err = exec.LookPath("weed")
	}
	Need(t, "SeaweedFS (micromamba create -p /opt/seaweedfs -c conda-forge seaweedfs=4.18)", err)
	dir := t.TempDir()
	for name, value := range map[string]string{"AWS_EC2_METADATA_DISABLED": "true", "AWS_ACCESS_KEY_ID": S3Key, "AWS_SECRET_ACCESS_KEY": S3Secret, "AWS_SESSION_TOKEN": "",
		"AWS_REGION": "us-east-1", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull} {
		t.Setenv(name, value)
	}
	users := fmt.Sprintf(`{"identities":[{"name":"test","credentials":[{"accessKey":%q,"secretKey":%q}],"actions":["Admin","Read","Write","List"]}]}`, S3Key, S3Secret)
	if err := os.WriteFile(filepath.Join(dir, "users.json"), []byte(users), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 3 { // another process may take a port first
		var s ObjectStore
		if s, err = startSeaweedFS(t, weed, dir); err == nil {
			return s
		}
	}
	output, _ := os.ReadFile(filepath.Join(dir, "output"))
	t.Fatalf("SeaweedFS: %v\n%s", err, tail(output, 2000))
	return ObjectStore{}
}

func startSeaweedFS(t testing.TB, weed, dir string) (s ObjectStore, err error) {
	cmd := exec.Command(weed, "server", "-dir="+t.TempDir(), "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-s3", "-s3.config=users.json",
		"-volume.max=100", "-master.volumeSizeLimitMB=256", "-volume.minFreeSpace=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock")
	urls := map[string]string{}
	for _, flag := range strings.Fields("master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port s3.port.grpc s3.port.iceberg") {
		port, err := FreePort()
		if err != nil {
			return s, err
		}
		cmd.Args, urls[flag] = append(cmd.Args, fmt.Sprintf("-%s=%d", flag, port)), fmt.Sprint("http://127.0.0.1:", port)
	}
	s = ObjectStore{S3: urls["s3.port"], Catalog: urls["s3.port.iceberg"]}
	output, err := os.Create(filepath.Join(dir, "output"))
	if err != nil {
		return s, err
	}
	defer output.Close()
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = dir, output, output, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return s, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	ended := make(chan struct{})
	go func() { _ = cmd.Wait(); cancel(); close(ended) }()
	t.Cleanup(func() { _ = cmd.Process.Kill(); <-ended })
	for _, step := range [][3]string{{"s3", "/bucket"}, {"s3", "/bucket/ready", "yes"}, {"s3tables", "/buckets", `{"name":"warehouse"}`}} {
		for err = s.put(ctx, step[0], step[1], step[2]); err != nil; err = s.put(ctx, step[0], step[1], step[2]) {
			time.Sleep(100 * time.Millisecond)
			if ctx.Err() != nil {
				return s, err
			}
		}
	}
	return s, nil
}

func (s ObjectStore) put(ctx context.Context, service, path, body string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPut, s.S3+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
	if err := v4.NewSigner().SignHTTP(ctx, aws.Credentials{AccessKeyID: S3Key, SecretAccessKey: S3Secret}, r, "UNSIGNED-PAYLOAD", service, "us-east-1", time.Now()); err != nil {
		return err
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode >= 300 && answer.StatusCode != http.StatusConflict {
		return fmt.Errorf("PUT %s: %s", path, answer.Status)
	}
	return nil
}

// PythonIceberg is pyiceberg.
var PythonIceberg = []string{"pyiceberg[pyarrow,rest-sigv4]==0.12.0"}

// Spark returns a Python with pyspark, and a directory with Iceberg's jars for it. Only conformance tests ask for it.
func Spark(t testing.TB) (python, jars string) {
	t.Helper()
	Java(t)
	classpath, err := installJars("iceberg-spark-1.12.0", "org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0", "org.apache.iceberg:iceberg-aws-bundle:1.12.0")
	Need(t, "Iceberg's runtime for Spark", err)
	return PythonVenv(t, "pyspark==4.1.4", "pyarrow==27.0.0"), filepath.Dir(classpath)
}
