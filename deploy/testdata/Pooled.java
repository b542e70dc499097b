import java.sql.*;

/** Writes and cancels with pgjdbc through a pooler: PORT CA. */
public class Pooled {
    public static void main(String[] args) throws Exception {
        String url = "jdbc:postgresql://localhost:" + args[0] + "/miracledb?sslmode=verify-full&sslrootcert=" + args[1];
        try (Connection c = DriverManager.getConnection(url, "app", "pw");
            PreparedStatement insert = c.prepareStatement("INSERT INTO notes VALUES (?) RETURNING client");
            Statement sleep = c.createStatement()) {
            c.setAutoCommit(false);
            insert.setString(1, "pgjdbc");
            ResultSet rs = insert.executeQuery();
            rs.next();
            c.commit();
            System.out.println("wrote " + rs.getString(1));
            sleep.setQueryTimeout(1);
            try {
                sleep.execute("SELECT pg_sleep(100)");
            } catch (SQLException e) {
                System.out.println("canceled " + e.getSQLState());
            }
        }
    }
}
