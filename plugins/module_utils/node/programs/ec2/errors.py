"""EC2's errors, with the codes and statuses of its API reference."""


class Ec2Error(Exception):
    """An EC2 error response, with its error code and HTTP status."""

    def __init__(self, code: str, message: str, status: int = 400) -> None:
        super().__init__(message)
        self.code = code
        self.status = status


def invalid_parameter(name: str, reason: str) -> Ec2Error:
    """Return the EC2 error for a parameter with an invalid value."""
    return Ec2Error("InvalidParameterValue", f"The parameter {name} {reason}")


def auth_failure(reason: str = "The credentials or the signature are not valid") -> Ec2Error:
    """Return an AuthFailure error with status 401; HTCondor would retry any other status."""
    return Ec2Error("AuthFailure", reason, 401)
