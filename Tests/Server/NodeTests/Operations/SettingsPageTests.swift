import ClusterConfiguration
import ServerKit
import Testing

@Suite struct SettingsPageTests {
    @Test("docs/reference/settings.md matches what `vencejo config settings` prints")
    func page() throws {
        let sections = GeneratedPage.linkingPages(in: SettingsReference.markdown)
        try GeneratedPage("settings.md").check(against: "\n" + sections)
    }
}
