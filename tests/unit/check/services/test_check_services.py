"""Checks of the sections ``tls`` and ``opennebula``: each error has its line, cause and remedy."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.sites.site_texts import InvalidCase, alter_site_text, problems_of

PEM = "-----BEGIN CERTIFICATE-----\\nQUJD\\n-----END CERTIFICATE-----"
ERROR_CASES = [
    InvalidCase(
        "certificate_of_nothing",
        "install:\n",
        f'tls:\n  certificates:\n    opennebule: {{certificate: "{PEM}"}} #!\ninstall:\n',
        "tls.certificates.opennebule: 'opennebule' is not a service that has a certificate; did"
        " you mean 'opennebula'?",
    ),
    InvalidCase(
        "certificate_is_a_path",
        "install:\n",
        "tls:\n  certificates:\n    opennebula: {certificate: /etc/cert.pem} #!\ninstall:\n",
        "tls.certificates.opennebula.certificate: '/etc/cert.pem' is not valid; write certificates"
        " as PEM text, from -----BEGIN CERTIFICATE----- on (a YAML block: |)",
    ),
    InvalidCase(
        "renewal_before_the_beginning",
        "install:\n",
        "tls:\n  days: 60\n  renew_days: 60 #!\ninstall:\n",
        "tls.renew_days: a certificate of 60 days would be renewed every day;"
        " write a smaller number, such as 30",
    ),
    InvalidCase(
        "setting_without_a_form",
        "install:\n",
        "opennebula:\n  settings:\n    LOG_CALL_FORMAT: 'C:\\' #!\ninstall:\n",
        "opennebula.settings.LOG_CALL_FORMAT: ends in a backslash, which oned.conf does not"
        " support; leave the backslash out",
    ),
    InvalidCase(
        "setting_that_is_decided",
        "install:\n",
        "opennebula:\n  settings:\n    LISTEN_ADDRESS: 0.0.0.0 #!\ninstall:\n",
        "opennebula.settings.LISTEN_ADDRESS: b2ct itself sets LISTEN_ADDRESS; remove it;"
        " see docs/reference/opennebula.md for what decides it",
    ),
    InvalidCase(
        "fingerprint",
        "install:\n",
        'opennebula:\n  gpg_fingerprint: "906DC27C" #!\ninstall:\n',
        "opennebula.gpg_fingerprint: '906DC27C' is not valid; write the 40 digits of a fingerprint",
    ),
]


@pytest.mark.parametrize("case", ERROR_CASES, ids=lambda case: case.name)
def test_invalid_tls_or_opennebula_setting_is_reported_with_its_line(
    case: InvalidCase, tmp_path: Path
) -> None:
    """Each case edits a valid site, and must cause one error, on the line marked ``#!``."""
    text, line = alter_site_text(case.old, case.new)
    assert problems_of(tmp_path, text) == [f"{line}: {case.message}"]
