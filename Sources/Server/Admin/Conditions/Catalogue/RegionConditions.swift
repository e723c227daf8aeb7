/// The alerts (`Condition`) about a primary cluster and its standby in another region. A cluster is *paired* once it
/// knows the other cluster's id. A former primary is *fenced*, and refuses writes, once it learns that its standby was
/// promoted by force.
enum RegionConditions: ConditionGroup {
    static let all: [Condition] = [
        Condition(
            "StandbyLagging",
            .warning,
            "The standby cluster is too far behind, or not paired",
            when: .metric("region_lag_seconds").above(.metric("region_lag_objective_seconds"))
                .or(.metric("region_paired").below(1)),
            for: 30,
            run: "vencejo region status"
        ),
        Condition(
            "NoRegionWritable",
            .critical,
            "No region accepts writes, as far as {node} knows",
            when: .metric("region_role", ["role": ["primary"]]).below(1).and(.metric("region_paired").above(0))
                .and(.metric("region_in_contact").below(1)),
            for: 30,
            run: "vencejo region status"
        ),
        Condition(
            "RegionFenced",
            .critical,
            "This cluster was replaced as the primary, and does not follow its successor",
            when: .metric("region_role", ["role": ["fenced"]]).above(0),
            for: 0,
            run: "vencejo region status"
        ),
    ]
}
