package dicom

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/features"
	"github.com/miracledb/miracledb/internal/errs"
)

func init() { features.AddCommand(newCommand) }

func newCommand(t features.Tools) *cobra.Command {
	cmd := &cobra.Command{Use: "dicom", Short: "Medical images", Example: "  miracledb dicom import /archive/2026"}
	cmd.AddCommand(newImport(t), newSample(t))
	return cmd
}

func newImport(t features.Tools) *cobra.Command {
	var o importer
	cmd := &cobra.Command{
		Use:   "import DIR",
		Short: "Read the DICOM files under a folder into a table and its topic",
		Long: `import reads every file under DIR. Each DICOM instance becomes a row of the table, and so an event of its topic. A second import
changes only the rows whose files have changed. Other files are skipped. A file that cannot be imported is reported, and the import continues.`,
		Example: `  miracledb dicom import /archive/2026
  miracledb dicom import --deidentify --key-file secret --table research scans`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) != 1 {
				return t.Usage(fmt.Errorf("%s takes one folder\nhint: see %s --help", c.CommandPath(), c.CommandPath()))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if file := cmd.Flag("key-file").Value.String(); file != "" {
				b, err := os.ReadFile(file)
				if err != nil {
					return errs.New(errs.NotFound, "%w", err)
				}
				o.secret = strings.TrimSpace(string(b))
			}
			if (o.pseudonyms || o.shiftDates) && (!o.deidentify || o.secret == "") {
				return t.Usage(errors.New("--pseudonyms and --shift-dates need --deidentify, and a --key-file that is not empty"))
			}
			return o.run(cmd, t, args[0])
		},
	}
	cmd.Flags().StringVar(&o.table, "table", "dicom", "table to write to; it is created if it does not exist")
	cmd.Flags().BoolVar(&o.content, "content", false, fmt.Sprintf("store the files too, up to %s each", maxContent))
	cmd.Flags().BoolVar(&o.deidentify, "deidentify", false, "remove what identifies patients (PS3.15 Basic Profile) before anything is sent")
	cmd.Flags().String("key-file", "", "file with the secret from which --deidentify derives UIDs, pseudonyms and the shift of dates")
	cmd.Flags().BoolVar(&o.pseudonyms, "pseudonyms", false, "with --deidentify: give each patient a stable pseudonym")
	cmd.Flags().BoolVar(&o.shiftDates, "shift-dates", false, "with --deidentify: keep dates and times, moved back by the same days for one patient")
	t.ConnectFlags(cmd)
	return cmd
}

func (m *importer) run(cmd *cobra.Command, t features.Tools, dir string) error {
	ctx := cmd.Context()
	m.stderr, m.seen = cmd.ErrOrStderr(), map[string]instance{}
	files, err := m.list(dir)
	if err != nil {
		return err
	}
	if m.conn, err = t.Connect(cmd); err != nil {
		return err
	}
	defer func() { _ = m.conn.Close(context.WithoutCancel(ctx)) }() // every row is acknowledged
	if err := m.prepare(ctx); err != nil {
		return err
	}
	set, end := t.Progress(cmd, "importing")
	for i := 0; i < len(files) && err == nil; i++ {
		if err = m.file(ctx, files[i]); err != nil {
			err = fmt.Errorf("%s: %w", printable(files[i]), err)
		}
		set(int64(i+1), int64(len(files)))
	}
	end()
	fmt.Fprintln(cmd.OutOrStdout(), m.summary())
	if err == nil && m.failed > 0 {
		return errs.New(errs.Invalid, "%d files could not be imported", m.failed)
	}
	return err
}
