"""EC2's errors, with the codes and statuses of its API reference."""


class Ec2Error(Exception):
    """An answer that refuses a request."""

    def __init__(self, code: str, message: str, status: int = 400) -> None:
        super().__init__(message)
        self.code = code
        self.status = status


def invalid(name: str, why: str) -> Ec2Error:
    """Return the error about the value of a parameter."""
    return Ec2Error("InvalidParameterValue", f"The parameter {name} {why}")


def denied(why: str = "The credentials or the signature are not valid") -> Ec2Error:
    """Return the error of a login. HTCondor tries again after any other status than 401."""
    return Ec2Error("AuthFailure", why, 401)
