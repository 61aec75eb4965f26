package klamm.clients;

/** Runs the tests that old Java clients support too. */
public final class Older {
    private Older() {
    }

    public static void main(String[] args) {
        core(new Suite());
        System.exit(0);
    }

    static void core(Suite suite) {
        Records.promises(suite);
        Durability.promises(suite);
        Groups.promises(suite);
        Offsets.promises(suite);
        Admins.promises(suite);
        Errors.promises(suite);
        Transactions.promises(suite);
    }
}
